{{- if .Values.external.addresses }}
{{- $name := include "synod.name" . }}
{{- if lt (len .Values.external.addresses) (int .Values.replicas) }}
{{- fail (printf "external.addresses needs an address for each of the %d replicas" (int .Values.replicas)) }}
{{- end -}}
# A pod without a file here does not start: it would lead partitions that clients cannot reach.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-external
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
data:
  {{- range $id, $address := .Values.external.addresses }}
  address-of-broker-{{ $id }}.toml: listener.external.advertise = {{ quote $address }}
  {{- end }}
{{- range $id, $address := .Values.external.addresses }}
{{- $port := splitList ":" $address | last }}
{{- $host := trimSuffix (print ":" $port) $address }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "synod.labels" $ | nindent 4 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key }}: {{ $value | replace "{id}" (toString $id) | replace "{host}" $host | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $.Values.external.type }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: external
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}

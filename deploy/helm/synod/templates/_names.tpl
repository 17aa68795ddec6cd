{{/* Short enough for the suffixes that Kubernetes and this chart append. */}}
{{- define "synod.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-synod") (contains "synod" .Release.Name) }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,47}$" $name) }}
{{- fail (print "cannot name Services after " $name ": use a release name of at most 42 characters that starts with a letter and has no dots") }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The DNS name of a pod is its own name, a dot, and this. */}}
{{- define "synod.domain" -}}
{{ include "synod.name" . }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "synod.selector" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "synod.labels" -}}
{{ include "synod.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* rack.source, with auto resolved. */}}
{{- define "synod.rackSource" -}}
{{- $isCopied := has .Values.rack.label (list "topology.kubernetes.io/zone" "topology.kubernetes.io/region") }}
{{- if ne .Values.rack.source "auto" }}{{ .Values.rack.source }}
{{- else if and $isCopied (semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version) }}pod
{{- else }}node
{{- end }}
{{- end }}

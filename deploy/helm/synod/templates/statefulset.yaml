{{- $name := include "synod.name" . }}
{{- $rackSource := include "synod.rackSource" . }}
{{- $image := printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
{{- include "synod.checkPorts" . }}
{{- $admin := (.Values.admin).secretName }}
{{- $secrets := dict "admin" $admin "tls" .Values.tls.secretName "peers" .Values.peerTls.secretName "object-store" (.Values.objectStore).secretName -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
  annotations:
    synod/initial-brokers: {{ include "synod.initialBrokers" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-brokers
  # No initial broker is ready before all of them run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "synod.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "synod.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: synod
        {{- with .Values.external.addresses }}
        # Brokers read their address at startup, so a change has to restart them.
        synod/external-addresses: {{ join "," . | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      # A Service named kafka or synod would set variables that look like settings.
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "affinity" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{- toYaml $value | nindent 8 }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" (ternary "" .Values.rack.label (eq $rackSource "none")) | compact | uniq }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: {{ $.Values.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{- include "synod.selector" $ | nindent 14 }}
        {{- end }}
      {{- if or $admin (eq $rackSource "node") }}
      initContainers:
      {{- end }}
      {{- if $admin }}
        # The broker gives the user this password at its next startup.
        - name: admin
          image: {{ $image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [synod, user, create, admin]
          args: [--data-dir=/var/lib/synod/data, --new-password-file=/etc/synod/admin/password]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/synod}
            - {name: admin, mountPath: /etc/synod/admin, readOnly: true}
      {{- end }}
      {{- if eq $rackSource "node" }}
        - name: rack
          image: {{ $image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/bin/sh, -c, 'exec synod node-label "$@" > /etc/synod/rack/name', sh]
          args: [$(NODE_NAME), {{ .Values.rack.label | quote }}, --service-account=/etc/synod/account]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: rack, mountPath: /etc/synod/rack}
            - {name: account, mountPath: /etc/synod/account, readOnly: true}
      {{- end }}
      containers:
        - name: synod
          image: {{ $image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if eq $rackSource "node" }}
          command: [/bin/sh, -c, 'read rack < /etc/synod/rack/name && SYNOD_RACK=$rack exec synod serve "$@"', sh]
          {{- else }}
          command: [synod, serve]
          {{- end }}
          args: {{- include "synod.args" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- if eq $rackSource "pod" }}
            - name: SYNOD_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .Values.rack.label }}']"}}
            {{- end }}
            # For the commands that `kubectl exec` runs.
            - name: SYNOD_BROKERS
              value: $(POD_NAME).{{ include "synod.domain" . }}:9092
            {{- if and .Values.tls.secretName .Values.tls.ca }}
            - name: SYNOD_CLIENT_TLS_CA
              value: /etc/synod/tls/{{ replace "{id}" "$(POD_INDEX)" .Values.tls.ca }}
            {{- else if .Values.tls.secretName }}
            - {name: SYNOD_CLIENT_TLS, value: "true"}
            {{- end }}
            {{- if $admin }}
            - {name: SYNOD_CLIENT_USER, value: admin}
            - {name: SYNOD_CLIENT_PASSWORD_FILE, value: /etc/synod/admin/password}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9192}
            - {name: http, containerPort: 9644}
            {{- if (.Values.kv).enabled }}
            - {name: kv, containerPort: 2379}
            {{- end }}
            {{- if .Values.external.addresses }}
            - {name: external, containerPort: 9094}
            {{- end }}
          # Ready means that the broker's replicas are in sync, so the next pod may be restarted.
          readinessProbe:
            httpGet: {path: /readyz, port: http{{ if (.Values.http).tls }}, scheme: HTTPS{{ end }}}
            periodSeconds: 2
            timeoutSeconds: 2
          # It responds from the first moment of a startup, and does not depend on other brokers.
          livenessProbe:
            httpGet: {path: /healthz, port: http{{ if (.Values.http).tls }}, scheme: HTTPS{{ end }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/synod}
            {{- if eq $rackSource "node" }}
            - {name: rack, mountPath: /etc/synod/rack, readOnly: true}
            {{- end }}
            {{- if .Values.external.addresses }}
            - {name: external, mountPath: /etc/synod/external, readOnly: true}
            {{- end }}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/synod/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- if eq $rackSource "node" }}
        - {name: rack, emptyDir: {}}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- if .Values.external.addresses }}
        - {name: external, configMap: {name: {{ $name }}-external}}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        # 288 is mode 0440.
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288}}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}

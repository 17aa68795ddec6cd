{{/* The cluster list must not follow replicas, so an upgrade keeps its length. */}}
{{- define "synod.initialBrokers" -}}
{{- $replicas := int .Values.replicas }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "synod.name" .) }}
{{- $kept := dig "metadata" "annotations" "synod/initial-brokers" "" $installed }}
{{- $count := int (.Values.initialBrokers | default $kept | default (ternary 3 1 (ge $replicas 3))) }}
{{- if lt $replicas $count }}
{{- fail (printf "replicas must be at least %d, the number of initial brokers" $count) }}
{{- end }}
{{- if lt $count (int $kept) }}
{{- fail (printf "initialBrokers cannot be lowered from %s" $kept) }}
{{- end }}
{{- if and $kept (gt $count (int $kept)) (lt (int (dig "status" "readyReplicas" 0 $installed)) $count) }}
{{- fail "raise replicas first, and raise initialBrokers when the new pods are ready" }}
{{- end }}
{{- $count }}
{{- end }}

{{/* The arguments of `synod serve`. Kubernetes replaces $(NAME) with the pod's variable. */}}
{{- define "synod.args" -}}
{{- $domain := include "synod.domain" . }}
{{- $brokers := list }}
{{- range $id := until 3 }}
{{- $brokers = append $brokers (printf "%d@%s-%d.%s:9192" $id (include "synod.name" $) $id $domain) }}
{{- end }}
{{- $host := .Values.listenHost }}
{{- $protocol := ternary "SSL" "PLAINTEXT" (not (empty .Values.tls.secretName)) }}
{{- if (.Values.admin).secretName }}{{ $protocol = print "SASL_" $protocol }}{{ end -}}
- --node-id=$(POD_INDEX)
{{- if eq (include "synod.initialBrokers" .) "3" }}
- --cluster={{ join "," $brokers }}
{{- else }}
- --cluster={{ first $brokers }}
- --join={{ join "," (rest $brokers) }}
{{- end }}
- --data-dir=/var/lib/synod/data
- --peer-listen={{ $host }}:9192
- --http-listen={{ $host }}:9644
- --set=peer_advertise=$(POD_NAME).{{ $domain }}:9192
- --set=idle_after_decommission=true
- --set=listeners=INTERNAL://{{ $host }}:9092
- --set=listener.internal.advertise=$(POD_NAME).{{ $domain }}:9092
- --set=listener.internal.protocol={{ $protocol }}
{{- if .Values.external.addresses }}
- --config=/etc/synod/external/address-of-broker-$(POD_INDEX).toml
- --set=listener.external.address={{ $host }}:9094
- --set=listener.external.protocol={{ $protocol }}
{{- end }}
{{- include "synod.tlsArgs" (list "tls" .Values.tls) }}
{{- include "synod.tlsArgs" (list "peers" .Values.peerTls) }}
{{- if .Values.peerTls.secretName }}
- --set=peers.tls=require
{{- end }}
{{- if (.Values.admin).secretName }}
- --set=acl.super_users=User:admin
{{- end }}
{{- if (.Values.http).tls }}
{{- if not .Values.tls.secretName }}{{ fail "http.tls needs tls.secretName" }}{{ end }}
- --set=http.tls=true
{{- end }}
{{- if (.Values.kv).enabled }}
- --kv-listen={{ $host }}:2379
- --set=kv.advertise=$(POD_NAME).{{ $domain }}:2379
{{- end }}
{{- with .Values.objectStore }}
{{- if and .url (eq (empty .secretName) (empty .credentialsSource)) }}
{{- fail "objectStore.url needs either objectStore.secretName or objectStore.credentialsSource" }}
{{- end }}
{{- $file := and .secretName "/etc/synod/object-store/credentials" }}
{{- range $name, $value := dict "url" .url "endpoint_url" .endpointUrl "region" .region "credentials_source" .credentialsSource "credentials_file" $file }}
{{- if $value }}{{ include "synod.configArgs" (list "object_store." (dict $name $value)) }}{{ end }}
{{- end }}
{{- end }}
{{- range $name, $value := .Values.backup }}
{{- if $value }}{{ include "synod.configArgs" (list "backup." (dict $name $value)) }}{{ end }}
{{- end }}
{{- include "synod.configArgs" (list "" .Values.config) }}
{{- end }}

{{/* Takes a section of the settings, which also names the secret's directory, and its values. */}}
{{- define "synod.tlsArgs" -}}
{{- $section := first . }}
{{- $values := last . }}
{{- range $setting, $file := dict "certificate" $values.certificate "key" $values.key "ca_file" $values.ca }}
{{- if and $values.secretName $file }}
- --set={{ $section }}.{{ $setting }}=/etc/synod/{{ $section }}/{{ replace "{id}" "$(POD_INDEX)" $file }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a prefix and a map of settings, which may be nested. */}}
{{- define "synod.configArgs" -}}
{{- $reserved := "^(node.id|data.dir|cluster|join|listen|advertise|listeners|peer.(listen|advertise)|http.(listen|tls))$" }}
{{- $prefix := first . }}
{{- range $name, $value := last . }}
{{- $key := print $prefix $name }}
{{- if regexMatch $reserved $key }}
{{- fail (printf "config.%s cannot be set: the chart's addresses, volumes or probes depend on it; see values.yaml" $key) }}
{{- else if kindIs "map" $value }}
{{- include "synod.configArgs" (list (print $key ".") $value) }}
{{- else if not (kindIs "invalid" $value) }}
{{- /* JSON prints large numbers without an exponent. */}}
{{- $text := toJson $value }}
{{- if kindIs "string" $value }}{{ $text = $value }}{{ end }}
{{- if kindIs "slice" $value }}{{ $text = join (ternary ";" "," (regexMatch "super.users$" $key)) $value }}{{ end }}
- {{ printf "--set=%s=%s" $key $text | replace "$" "$$" | quote }}
{{- end }}
{{- end }}
{{- end }}

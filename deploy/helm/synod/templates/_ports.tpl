{{/*
Rejects the ports that the brokers would reject at startup, so that no pod is replaced by one that
cannot start. A load balancer needs authentication even if no other listener has it.
*/}}
{{- define "synod.checkPorts" -}}
{{- $settings := dict }}
{{- range regexFindAll "--set=[^=]+=[^\"\n]*" (include "synod.args" .) -1 }}
{{- $parts := splitn "=" 3 . }}
{{- $_ := set $settings ($parts._1 | lower | replace "listener.name." "listener." | replace "ssl.client.auth" "tls.client_auth") (lower $parts._2) }}
{{- end }}
{{- $ports := dict }}
{{- range ternary (list "internal") (list "internal" "external") (empty .Values.external.addresses) }}
{{- $protocol := get $settings (printf "listener.%s.protocol" .) }}
{{- $certificates := get $settings (printf "listener.%s.tls.client_auth" .) | default (get $settings "tls.client_auth") }}
{{- $isMutual := and (eq $protocol "ssl") (eq $certificates "required") }}
{{- $_ := set $ports . (dict "TLS" (hasSuffix "ssl" $protocol) "authentication" (or (hasPrefix "sasl" $protocol) $isMutual)) }}
{{- end }}
{{- $required := dict "TLS" false "authentication" false }}
{{- range $ports }}{{ range $what, $has := . }}{{ if $has }}{{ $_ := set $required $what true }}{{ end }}{{ end }}{{ end }}
{{- $isMutual := eq (get $settings "peers.tls") "require" }}
{{- $_ := set $ports "peer" (dict "TLS" $isMutual "authentication" $isMutual) }}
{{- $open := get $settings "open_ports" | nospace | splitList "," | compact }}
{{- $gaps := list }}
{{- $names := $open }}
{{- range $name, $port := $ports }}
{{- range $what, $has := $port }}
{{- $isNeeded := or (get $required $what) (and (eq $name "external") (eq $what "authentication")) }}
{{- if and $isNeeded (not $has) (not (has $name $open)) }}
{{- $gaps = append $gaps (printf "the %s port does not require %s" $name $what) }}
{{- $names = append $names $name | uniq }}
{{- end }}
{{- end }}
{{- end }}
{{- if $gaps }}
{{- fail (printf "%s. Set admin.secretName, tls.secretName and peerTls.secretName. To permit this on purpose, set config.open_ports: \"%s\"" (join "; " $gaps) (join "," $names)) }}
{{- end }}
{{- end }}

# The bootstrap address. One corrupt partition makes all its brokers unready, although they serve
# the other partitions. Clients retry if they reach a broker that is down.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "synod.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "synod.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- if (.Values.kv).enabled }}
    - {name: kv, port: 2379, targetPort: kv}
    {{- end }}
---
# A DNS name for each broker. Brokers must find each other before they are ready, and a broker that
# is not ready still serves clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "synod.name" . }}-brokers
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "synod.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- if (.Values.kv).enabled }}
    - {name: kv, port: 2379, targetPort: kv}
    {{- end }}
    - {name: peer, port: 9192, targetPort: peer}
    - {name: http, port: 9644, targetPort: http}

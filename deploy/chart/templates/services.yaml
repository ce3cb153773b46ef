apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  selector: {{- include "quorate.labels" . | nindent 4 }}
  ports:
    {{- if not .Values.tlsOnly }}
    - {name: client, port: 2181}
    {{- end }}
    {{- with .Values.settings.secureClientPort }}
    - {name: secure-client, port: {{ int . }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The servers become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "quorate.labels" . | nindent 4 }}
  ports:
    - {name: peer, port: 2888}
    - {name: metrics, port: 7000}

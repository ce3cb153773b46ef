apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.labels" . | nindent 6 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.labels" . | nindent 6 }}
  ingress:
    - ports:
        {{- if not .Values.tlsOnly }}
        - port: 2181
        {{- end }}
        - port: 7000
        {{- with .Values.settings.secureClientPort }}
        - port: {{ int . }}
        {{- end }}
    - ports:
        - port: 2888
      from:
        - podSelector:
            matchLabels: {{- include "quorate.labels" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "quorate.shrinkLabels" . | nindent 14 }}

# A pod reads this when it starts. So a change restarts no pod: a rolling update would wait for ever for one without a quorum.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-state
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  paused: {{ .Values.paused | default false | toString | quote }}

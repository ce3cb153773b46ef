{{- $running := include "quorate.running" . | int }}
{{- if and (lt (int .Values.replicas) $running) (not .Values.paused) }}
# Removes the surplus servers from the ensemble before Kubernetes deletes their pods. If that fails, so does the upgrade.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-shrink
  labels: {{- include "quorate.shrinkLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # Less than Helm waits by default, so that no server is removed after the upgrade has failed.
  activeDeadlineSeconds: {{ .Values.shrinkSeconds | default 240 | int }}
  template:
    metadata:
      labels: {{- include "quorate.shrinkLabels" . | nindent 8 }}
      annotations: {{ toJson (.Values.podAnnotations | default dict) }}
    spec:
      restartPolicy: Never
      {{- include "quorate.pod" . | nindent 6 }}
      containers:
        - name: shrink
          args: [container, --remove, {{ untilStep (add1 .Values.replicas | int) (add1 $running | int) 1 | join "," | quote }}]
          {{- include "quorate.container" . | nindent 10 }}
          env:
            - {name: ZOO_MY_ID, value: "255"}
            - name: ZOO_SERVERS
              value: | {{- include "quorate.servers" (list . $running) | trim | nindent 16 }}
                server.255=0.0.0.0:2888:3888:observer
            {{- include "quorate.env" . | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "quorate.volumes" . | nindent 8 }}
{{- end }}

{{- include "quorate.check" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ int .Values.replicas }}
  # No server is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "quorate.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.labels" . | nindent 8 }}
      {{- $scraping := dict "prometheus.io/scrape" "true" "prometheus.io/port" "7000" }}
      annotations: {{ toJson (mergeOverwrite $scraping (.Values.podAnnotations | default dict)) }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints }}
        - {{ toJson . }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.labels" . | nindent 14 }}
        {{- end }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "quorate.labels" . | nindent 20 }}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          env:
            - {name: ZOO_MY_ID, value: hostname}
            - name: ZOO_SERVERS
              value: | {{- include "quorate.servers" (list . .Values.replicas) | trim | nindent 16 }}
            # On an IPv6 pod, the port for metrics and probes listens at this address instead of 0.0.0.0.
            - {name: QUORATE_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - name: QUORATE_PAUSED
              valueFrom:
                configMapKeyRef: {name: {{ .Release.Name }}-state, key: paused}
            {{- include "quorate.env" . | nindent 12 }}
          ports:
            {{- if not .Values.tlsOnly }}
            - {name: client, containerPort: 2181}
            {{- end }}
            - {name: peer, containerPort: 2888}
            - {name: metrics, containerPort: 7000}
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 2
          # A large tree takes a while to load.
          startupProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
      volumes: {{- include "quorate.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}

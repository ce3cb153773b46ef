{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.shrinkLabels" -}}
app.kubernetes.io/name: quorate-shrink
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* The `server.` lines. The argument is a list of the context and the number of servers. */}}
{{- define "quorate.servers" -}}
{{- $top := first . }}
{{- $count := last . | int }}
{{- if lt $count 1 }}{{ fail "replicas must be at least 1" }}{{ end }}
{{- $domain := printf "%s-peers.%s.svc.%s" $top.Release.Name $top.Release.Namespace $top.Values.clusterDomain }}
{{- range $ordinal := until $count }}
server.{{ add1 $ordinal }}={{ $top.Release.Name }}-{{ $ordinal }}.{{ $domain }}:2888:3888{{ if not $top.Values.tlsOnly }};2181{{ end }}
{{- end }}
{{- end }}

{{- define "quorate.settings" -}}
standaloneEnabled=false
quorumListenOnAllIPs=true
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
{{- if .Values.tlsOnly }}
clientPort=0
{{- end }}
{{- if .Values.founded }}
db.autocreate=false
{{- end }}
{{- if .Values.peerTlsSecret }}
sslQuorum=true
ssl.quorum.keyStore.location=/peer-tls/tls.crt
ssl.quorum.keyStore.keyLocation=/peer-tls/tls.key
ssl.quorum.trustStore.location=/peer-tls/ca.crt
{{- else }}
quorumInsecureTrustedNetwork=true
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- /* Helm would print a large number with an exponent. */}}
{{- $text := kindIs "float64" $value | ternary (int64 $value) $value | toString }}
{{- if regexMatch "\\s" $text }}{{ fail (printf "the value of settings.%s has a space" $key) }}{{ end }}
{{ $key }}={{ $text }}
{{- end }}
{{- end }}

{{- /* How many servers the running StatefulSet has. It is 0 without one, and in `helm template`. */}}
{{- define "quorate.running" -}}
{{- dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) }}
{{- end }}

{{- /* Refuses values with which the ensemble would stop, or never start. */}}
{{- define "quorate.check" -}}
{{- $running := include "quorate.running" . | int }}
{{- $least := add1 (div $running 2) }}
{{- if and $running (lt (int .Values.replicas) $least) (not .Values.allowLargeShrink) }}
{{- fail (printf "fewer than %d of the %d servers are no quorum. Shrink in steps, or set allowLargeShrink=true and do not skip the hooks" $least $running) }}
{{- end }}
{{- if and .Release.IsInstall .Values.founded (not .Values.paused) }}
{{- $isLive := lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" }}
{{- if and $isLive (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" .Release.Name))) }}
{{- fail "with founded=true, servers on new volumes never start. Set it once all pods are ready. To restore or import, set paused=true" }}
{{- end }}
{{- end }}
{{- if and .Values.tlsOnly (not .Values.settings.secureClientPort) }}
{{- fail "tlsOnly=true needs settings.secureClientPort" }}
{{- end }}
{{- end }}

{{- /* What the pods of the servers and the pod that removes servers have in common. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "quorate.container" -}}
image: {{ .Values.image | quote }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ quote . }}
{{- end }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: conf, mountPath: /conf}
  {{- if .Values.peerTlsSecret }}
  - {name: peer-tls, mountPath: /peer-tls, readOnly: true}
  {{- end }}
  {{- if .Values.filesSecret }}
  - {name: secrets, mountPath: /secrets, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "quorate.volumes" -}}
- {name: conf, emptyDir: {}}
{{- with .Values.peerTlsSecret }}
- {name: peer-tls, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- with .Values.filesSecret }}
- {name: secrets, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "quorate.env" -}}
- {name: ZOO_DATA_LOG_DIR, value: /data}
- name: ZOO_CFG_EXTRA
  value: | {{- include "quorate.settings" . | nindent 4 }}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

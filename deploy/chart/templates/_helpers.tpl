{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.servers" -}}
{{- $count := int .Values.replicas }}
{{- if lt $count 1 }}{{ fail "replicas must be at least 1" }}{{ end }}
{{- $domain := printf "%s-peers.%s.svc.%s" .Release.Name .Release.Namespace .Values.clusterDomain }}
{{- range $ordinal := until $count }}
server.{{ add1 $ordinal }}={{ $.Release.Name }}-{{ $ordinal }}.{{ $domain }}:2888:3888;2181
{{- end }}
{{- end }}

{{- define "quorate.settings" -}}
standaloneEnabled=false
quorumListenOnAllIPs=true
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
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

{{/*
Not empty for a release that is known to be new, or that has the master port already. The network
policies of another one may block that port, and Sentinel would send all its clients there.
*/}}
{{- define "miruvor.addsMasterPort" -}}
{{- if and (not (hasKey .Values.router.config "sentinel-master-addr")) (include "miruvor.seesCluster" .) }}
  {{- if not (hasKey .Values "routerFile") }}
    {{- $existing := lookup "v1" "ConfigMap" .Release.Namespace (print (include "miruvor.name" .) "-router") }}
    {{- $_ := set .Values "routerFile" (dig "data" "miruvor.yaml" "" $existing) }}
  {{- end }}
  {{- if or .Release.IsInstall (regexMatch "sentinel-master-addr: .*:7406" .Values.routerFile) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Without router.replicas, the routers keep the number that they have. It is repeated, because Kubernetes
would replace a missing one with 1. A release that is known to be new gets three routers, because Redisson
needs two Sentinels that answer. Another one may have no room for a third. Takes (list $ component).
*/}}
{{- define "miruvor.replicas" -}}
{{- $ := first . }}
{{- with (get $.Values (last .)).replicas }}{{ . }}{{ else }}
  {{- $default := ternary 3 2 (and $.Release.IsInstall (not (empty (include "miruvor.seesCluster" $)))) }}
  {{- lookup "apps/v1" "StatefulSet" $.Release.Namespace (print (include "miruvor.name" $) "-router") | dig "spec" "replicas" $default }}
{{- end }}
{{- end }}

{{/* The files of /etc/miruvor/config. Takes (list $ component). */}}
{{- define "miruvor.files" -}}
{{- $ := first . }}
{{- $component := last . }}
{{- $values := get $.Values $component }}

{{- $drivers := list }}
{{- $members := list }}
{{- range until (int $.Values.pd.replicas) }}
  {{- $pod := printf "%s-pd-%d" (include "miruvor.name" $) . }}
  {{- $host := print $pod "." (include "miruvor.domain" $) }}
  {{- $drivers = append $drivers (print $host ":7510") }}
  {{- $members = append $members (print $pod "=" $host ":7512") }}
{{- end -}}

miruvor.yaml: |
  tls-ca: /etc/miruvor/certs/ca.crt
  tls-cert: /etc/miruvor/certs/tls.crt
  tls-key: /etc/miruvor/certs/tls.key
  tls-require-role: true
  tls-client-auth: {{ $.Values.tls.clientAuth }}
  {{- if eq $component "pd" }}
  pd:
    addr: 0.0.0.0:7510
    metrics-addr: 0.0.0.0:7513
    data-dir: /data/pd
    initial-cluster: {{ toJson $members }}
    admin-password-file: /etc/miruvor/admin/password
    shards: {{ $.Values.shards }}
    {{- /* A flag that differs from the settings of an existing cluster would be an issue in its health. */}}
    {{- with $.Values.durability }}
    durability: {{ . }}
    {{- end }}
    {{- with $.Values.raft.log }}
    raft-log: {{ . }}
    {{- end }}
    {{- with $.Values.wal.sync }}
    wal-sync: {{ . }}
    {{- end }}
  {{- else if eq $component "store" }}
  kvnode:
    addr: 0.0.0.0:7610
    metrics-addr: 0.0.0.0:7611
    data-dir: /data/kvnode
    pd: {{ toJson $drivers }}
  {{- else }}
  router:
    {{- range include "miruvor.routerPorts" $ | fromYamlArray }}
    {{- if .flag }}
    {{ .flag }}: 0.0.0.0:{{ .port }}
    {{- end }}
    {{- end }}
    {{- if include "miruvor.servesEtcd" $ }}
    etcd-namespace: {{ $.Values.etcd.namespace | default "etcd" | toJson }}
    {{- end }}
    pd: {{ toJson $drivers }}
    {{- if not (hasKey $values.config "leave-delay") }}
    leave-delay: 5s
    {{- end }}
  {{- end }}
    memory: {{ $values.memory }}
    {{- range $flag, $value := $values.config }}
    {{ $flag }}: {{ toJson $value }}
    {{- end }}
profile.yaml: |
  endpoints: {{ toJson $drivers }}
  tls_ca: /etc/miruvor/certs/ca.crt
  tls_cert: /etc/miruvor/certs/tls.crt
  tls_key: /etc/miruvor/certs/tls.key
  {{- if eq $component "pd" }}
  password_file: /etc/miruvor/admin/password
  {{- end }}
{{- end }}

{{/* The values that an existing cluster cannot change. */}}
{{- define "miruvor.fixed" -}}
{{- with .Values -}}
shards={{ .shards }},pd.replicas={{ .pd.replicas }},clusterDomain={{ .clusterDomain }}
{{- end }}
{{- end }}

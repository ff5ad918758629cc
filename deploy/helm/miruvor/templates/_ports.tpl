{{/* Not empty if the routers serve etcd's API. The values that --reuse-values keeps may lack the section. */}}
{{- define "miruvor.servesEtcd" -}}
{{- if (.Values.etcd | default dict).enabled }}true{{ end }}
{{- end }}

{{/*
The ports of a router, as a YAML list. The pod declares each of them, the configuration sets those with a
flag, and the service has those with a name for it.
*/}}
{{- define "miruvor.routerPorts" -}}
- {name: rpc, port: 7400, flag: addr, service: tls-grpc}
- {name: redis, port: 7401, flag: redis-addr, service: tls-redis}
- {name: https, port: 7402, flag: http-addr, service: https}
- {name: metrics, port: 7403, flag: metrics-addr}
- {name: sentinel, port: 7404, flag: sentinel-addr, service: tls-sentinel}
- {name: redis-replica, port: 7405, flag: sentinel-replica-addr}
- {name: redis-master, port: 7406{{ if include "miruvor.addsMasterPort" . }}, flag: sentinel-master-addr{{ end }}}
{{- if include "miruvor.servesEtcd" . }}
- {name: etcd, port: 2379, flag: etcd-addr, service: tls-etcd}
{{- end }}
{{- end }}

image: {pullSecrets: [{name: registry}]}
raft: {log: disk}
antiAffinity: {node: preferred, zone: required}
tls: {existingSecret: our-tls, clientAuth: require}
admin: {existingSecret: our-admin}
service: {type: LoadBalancer, annotations: {internal: "true"}}
etcd: {enabled: true, namespace: "010"}
pd: {replicas: 5}
store:
  replicas: 6
  cpu: 2
  storage: {className: fast}
  config: {snapshot-bytes-per-second: 134217728, log-format: json}
  nodeSelector: {disk: ssd}
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: database, operator: Exists}]}]
  tolerations: [{key: database, operator: Exists}]
  priorityClassName: high
  podLabels: {team: shop}
  podAnnotations: {prometheus.io/scrape: "false"}
router:
  config: {leave-delay: 20s, redis-allow-flush: true}

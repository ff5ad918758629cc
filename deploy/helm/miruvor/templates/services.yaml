apiVersion: v1
kind: Service
{{ include "miruvor.metadata" (list . "") }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "miruvor.selector" (list . "router") | nindent 4 }}
  ports:
    - {name: tls-grpc, port: 7400, targetPort: rpc}
    - {name: tls-redis, port: 7401, targetPort: redis}
    - {name: https, port: 7402, targetPort: https}
    - {name: tls-sentinel, port: 7404, targetPort: sentinel}
---
apiVersion: v1
kind: Service
{{ include "miruvor.metadata" (list . "pods") }}
spec:
  clusterIP: None
  # Pods must reach each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector:
    {{- include "miruvor.selector" (list .) | nindent 4 }}
  ports:
    - {name: metrics, port: 7403, targetPort: metrics}

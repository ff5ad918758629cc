apiVersion: v1
kind: Service
{{ include "miruvor.metadata" (list . "") }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "miruvor.selector" (list . "router") | nindent 4 }}
  ports:
    {{- range include "miruvor.routerPorts" . | fromYamlArray }}
    {{- if .service }}
    - {name: {{ .service }}, port: {{ .port }}, targetPort: {{ .name }}}
    {{- end }}
    {{- end }}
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

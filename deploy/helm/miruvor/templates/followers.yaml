{{- /*
By default a pod stays on a dead node for five minutes. The followers have no data, so they leave
sooner. Kubernetes uses the first toleration that matches a taint.
*/}}
{{- $settings := include "miruvor.podSettings" (list . "router") | fromYaml }}
{{- range list "not-ready" "unreachable" }}
  {{- $toleration := dict "key" (print "node.kubernetes.io/" .) "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 5 }}
  {{- $_ := set $settings "tolerations" (prepend ($settings.tolerations | default list) $toleration) }}
{{- end }}
{{- range $verb := list "backup" "standby" }}
{{- /* helm upgrade --reuse-values leaves out values that the previous chart did not have. */}}
{{- $follower := get $.Values $verb | default dict }}
{{- if $follower.location }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "miruvor.metadata" (list $ $verb) }}
spec:
  {{- /* A second backup follower is a spare, but two of a standby would take it from each other. */}}
  {{- if eq $verb "backup" }}
  replicas: 2
  {{- else }}
  replicas: 1
  strategy: {type: Recreate}
  {{- end }}
  selector:
    matchLabels:
      {{- include "miruvor.selector" (list $ $verb) | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "miruvor.selector" (list $ $verb) | fromYaml) ($.Values.router.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{ toJson ($.Values.router.podAnnotations | default dict) }}
    spec:
      {{- toYaml $settings | nindent 6 }}
      {{- with $follower.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      affinity:
        {{- with $.Values.router.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        podAntiAffinity:
          {{- include "miruvor.antiAffinity" (list $ $verb) | nindent 10 }}
      containers:
        - name: {{ $verb }}
          {{- include "miruvor.containerSettings" $ | nindent 10 }}
          command:
            - miructl
            - {{ $verb }}
            - follow
            - {{ quote $follower.location }}
            {{- if $follower.identitySecret }}
            - --identity=/etc/miruvor/identity/identity
            {{- end }}
            {{- if eq $verb "backup" }}
            - --users
            - {{ print "--every=" ($follower.every | default "10s") | quote }}
            {{- with $follower.keep }}
            - {{ print "--keep=" . | quote }}
            {{- end }}
            {{- end }}
            {{- range $follower.recipients }}
            - {{ print "--recipient=" . | quote }}
            {{- end }}
            {{- range $follower.flags }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: MIRUVOR_PROFILE, value: /etc/miruvor/config/profile.yaml}
            {{- if eq $verb "standby" }}
            - {name: MIRUVOR_KEEP_RUNNING, value: "true"}
            {{- end }}
            {{- /* Unlike flags, these variables also apply to kubectl exec, as for a promotion. */}}
            {{- if $follower.serviceAccountName }}
            - {name: MIRUVOR_S3_INSTANCE_ROLE, value: "true"}
            {{- end }}
            {{- if $follower.caSecret }}
            - {name: AWS_CA_BUNDLE, value: /etc/miruvor/s3-ca/ca.crt}
            {{- end }}
          {{- with $follower.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          resources:
            requests: {cpu: 100m, memory: {{ $follower.memory | default "512Mi" }}}
            limits: {memory: {{ $follower.memory | default "512Mi" }}}
          volumeMounts:
            - {name: config, mountPath: /etc/miruvor/config, readOnly: true}
            - {name: certs, mountPath: /etc/miruvor/certs, readOnly: true}
            - {name: admin, mountPath: /etc/miruvor/admin, readOnly: true}
            {{- if $follower.caSecret }}
            - {name: s3-ca, mountPath: /etc/miruvor/s3-ca, readOnly: true}
            {{- end }}
            {{- if $follower.identitySecret }}
            - {name: identity, mountPath: /etc/miruvor/identity, readOnly: true}
            {{- end }}
            {{- if eq $verb "standby" }}
            - {name: tmp, mountPath: /tmp}
            {{- end }}
      volumes:
        {{- with $follower.caSecret }}
        - name: s3-ca
          secret:
            secretName: {{ quote . }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with $follower.identitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}, defaultMode: 0600}
        {{- end }}
        {{- if eq $verb "standby" }}
        # It sorts deltas in temporary files.
        - {name: tmp, emptyDir: {}}
        {{- end }}
        # The profile of the placement drivers is the one that logs in as admin.
        - name: config
          configMap:
            name: {{ include "miruvor.name" $ }}-pd
            items: [{key: profile.yaml, path: profile.yaml}]
        - name: certs
          secret: {secretName: {{ include "miruvor.tlsSecret" $ | quote }}, defaultMode: 0600}
        - name: admin
          secret:
            secretName: {{ include "miruvor.adminSecret" $ | quote }}
            defaultMode: 0600
            items: [{key: password, path: password}]
{{- end }}
{{- end }}

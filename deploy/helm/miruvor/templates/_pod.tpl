{{/* The template of a StatefulSet. Its daemon reports the checksum to the preflight job. Takes (list $ component). */}}
{{- define "miruvor.pod" -}}
{{- include "miruvor.podWithoutChecksum" . | replace "<checksum>" (include "miruvor.podChecksum" .) }}
{{- end }}

{{/* Pods restart when it changes. It ignores comments and layout. Takes (list $ component). */}}
{{- define "miruvor.podChecksum" -}}
{{- include "miruvor.podWithoutChecksum" . | fromYaml | toJson | sha256sum }}
{{- end }}

{{/* Takes (list $ component). */}}
{{- define "miruvor.podWithoutChecksum" -}}
{{- $ := first . }}
{{- $component := last . }}
{{- $values := get $.Values $component }}
{{- $pd := eq $component "pd" }}
{{- $store := eq $component "store" }}
{{- $routerPorts := dict }}
{{- range include "miruvor.routerPorts" $ | fromYamlArray }}
  {{- $_ := set $routerPorts .name (int .port) }}
{{- end }}
{{- $ports := get (dict
  "pd" (dict "rpc" 7510 "etcd-client" 7511 "etcd-peer" 7512 "metrics" 7513)
  "store" (dict "rpc" 7610 "metrics" 7611)
  "router" $routerPorts) $component -}}
metadata:
  labels:
    {{- merge (include "miruvor.selector" . | fromYaml) ($values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations:
    {{- $own := dict "checksum/config" (include "miruvor.files" . | sha256sum) "prometheus.io/scrape" "true" "prometheus.io/port" (toString $ports.metrics) }}
    {{- mergeOverwrite $own ($values.podAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- include "miruvor.podSettings" . | nindent 2 }}
  affinity:
    {{- with $values.nodeAffinity }}
    nodeAffinity: {{ toJson . }}
    {{- end }}
    podAntiAffinity:
      {{- include "miruvor.antiAffinity" . | nindent 6 }}
  {{- /* After its hook, a store needs time to save the tail of its log to the data volume. */}}
  terminationGracePeriodSeconds: {{ add 90 ($values.stopWaitSeconds | default 0) }}
  containers:
    - name: {{ $component }}
      {{- include "miruvor.containerSettings" $ | nindent 6 }}
      command:
        - miruvor-{{ ternary "kvnode" $component $store }}
        - --config=/etc/miruvor/config/miruvor.yaml
        - --advertise-addr=$(ADDRESS)
        {{- if $pd }}
        - --name=$(POD)
        {{- else }}
        - --label=host=$(NODE),zone=$(ZONE)
        {{- end }}
      env:
        - name: POD
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: ADDRESS
          value: $(POD).{{ include "miruvor.domain" $ }}:{{ $ports.rpc }}
        - name: MIRUVOR_PROFILE
          value: /etc/miruvor/config/profile.yaml
        - name: MIRUVOR_REVISION
          value: "<checksum>"
        {{- if not $pd }}
        - name: NODE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        {{- end }}
      ports:
        {{- range $name, $port := $ports }}
        - {name: {{ $name }}, containerPort: {{ $port }}}
        {{- end }}
      resources:
        requests: {cpu: {{ quote $values.cpu }}, memory: {{ $values.memory }}}
        limits: {memory: {{ $values.memory }}}
      # /healthz depends on neither recovery nor other processes.
      livenessProbe:
        httpGet: {path: /healthz, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 10
        failureThreshold: 12
        terminationGracePeriodSeconds: 30
      {{- /* A store is ready when another may stop, so the disruption budget protects the data. */}}
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        initialDelaySeconds: {{ $.Values.dnsCacheSeconds }}
        periodSeconds: 5
        timeoutSeconds: 5
      {{- if $store }}
      # The hook waits until the other stores have caught up, and takes the cluster's one grant to stop.
      # SIGTERM then drains leaders and requests. The next pod's start gives the grant back.
      lifecycle:
        preStop:
          exec:
            command: [sh, -c, 'exec miructl store ok-to-stop "$ADDRESS" --wait={{ int $values.stopWaitSeconds }}s --timeout=30s']
      {{- end }}
      volumeMounts:
        - {name: config, mountPath: /etc/miruvor/config, readOnly: true}
        - {name: certs, mountPath: /etc/miruvor/certs, readOnly: true}
        {{- if $pd }}
        - {name: admin, mountPath: /etc/miruvor/admin, readOnly: true}
        {{- end }}
        {{- if $values.storage }}
        - {name: data, mountPath: /data}
        {{- end }}
        {{- if $store }}
        - {name: raft-log, mountPath: /dev/shm}
        {{- end }}
  volumes:
    - name: config
      configMap: {name: {{ include "miruvor.name" $ }}-{{ $component }}}
    - name: certs
      secret: {secretName: {{ include "miruvor.tlsSecret" $ | quote }}, defaultMode: 0600}
    {{- if $pd }}
    - name: admin
      secret:
        secretName: {{ include "miruvor.adminSecret" $ | quote }}
        defaultMode: 0600
        items: [{key: password, path: password}]
    {{- end }}
    {{- if $store }}
    # The size reserves nothing. The store keeps the log within its share of --memory.
    # The volume is there in the disk mode too, because miructl cluster durability can change that.
    - name: raft-log
      emptyDir: {medium: Memory, sizeLimit: {{ $values.memory }}}
    {{- end }}
{{- end }}

{{/* What the daemons' pods share with the preflight job. Takes (list $ component). */}}
{{- define "miruvor.podSettings" -}}
{{- $ := first . -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson $.Values.podSecurityContext }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $key, $value := pick (get $.Values (last .)) "nodeSelector" "tolerations" "priorityClassName" }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}

{{- define "miruvor.containerSettings" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* Takes (list $ component). Routers and followers hold no replica, so they may always share a node. */}}
{{- define "miruvor.antiAffinity" -}}
{{- $strictness := (first .).Values.antiAffinity }}
{{- $hasData := has (last .) (list "pd" "store") }}
{{- $selector := dict "matchLabels" (include "miruvor.selector" . | fromYaml) }}
{{- $required := list }}
{{- $preferred := list }}
{{- range $level, $key := dict "node" "kubernetes.io/hostname" "zone" "topology.kubernetes.io/zone" }}
  {{- $term := dict "topologyKey" $key "labelSelector" $selector }}
  {{- if and (eq (get $strictness $level) "required") $hasData }}
    {{- $required = append $required $term }}
  {{- else }}
    {{- $preferred = append $preferred (dict "weight" 100 "podAffinityTerm" $term) }}
  {{- end }}
{{- end }}
{{- dict "requiredDuringSchedulingIgnoredDuringExecution" $required "preferredDuringSchedulingIgnoredDuringExecution" $preferred | toYaml }}
{{- end }}

# Each pod has a name of its own below this service, also before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: shoal-store
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: store}
  ports:
    - {name: client, port: 20160}
    - {name: status, port: 20180}
---
# Any two stores may hold the majority of a region.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-store
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: store}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal-store
spec:
  serviceName: shoal-store
  replicas: 3
  # No pod becomes ready alone, so none may wait for another one. Updates still go one at a time.
  podManagementPolicy: Parallel
  # An update gives clients and leaders this time to return to a store. A drain of nodes ignores it.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: store}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: store}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 10000
        runAsGroup: 10000
        fsGroup: 10000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: store}
      # Two on one node would fail together. For a trial on fewer than three nodes, delete this.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: store}
      containers:
        - name: store
          image: shoal
          args:
            - store
            - --config=/etc/shoal/store.toml
            - --advertise-addr=$(POD).shoal-store.$(NAMESPACE).svc:20160
            - --advertise-status-addr=$(POD).shoal-store.$(NAMESPACE).svc:20180
            - --labels=zone=$(ZONE),host=$(NODE)
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # Kubernetes 1.35 and later copy this label from the node. Without it, the store has no zone.
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
          ports:
            - {name: client, containerPort: 20160}
            - {name: status, containerPort: 20180}
          # The ports need a client certificate, which the kubelet lacks. A start waits for the schedulers.
          startupProbe:
            exec: &ping {command: [/shoal, ctl, ping, "127.0.0.1:20160", --config, /etc/shoal/store.toml]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          # A drain evicts the next store as soon as this one is ready, so ready must mean that it has all its data.
          readinessProbe:
            exec: {command: [/shoal, ctl, ping, --caught-up, "127.0.0.1:20160", --config, /etc/shoal/store.toml]}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe: {exec: *ping, periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 6}
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/shoal}
            - {name: config, mountPath: /etc/shoal, readOnly: true}
            - {name: tls, mountPath: /etc/shoal-tls, readOnly: true}
      volumes:
        - name: config
          configMap: {name: shoal-store}
        - name: tls
          secret: {secretName: shoal-member}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}

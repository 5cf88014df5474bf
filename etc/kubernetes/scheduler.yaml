# Each pod has a name of its own below this service, also before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: shoal-scheduler
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: scheduler}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
---
# The group needs two of its three members.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-scheduler
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: scheduler}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal-scheduler
spec:
  serviceName: shoal-scheduler
  replicas: 3
  # No pod becomes ready alone, so none may wait for another one. Updates still go one at a time.
  podManagementPolicy: Parallel
  # The group changes its members only after all have been connected for five seconds.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: scheduler}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: scheduler}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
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
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: scheduler}
      # Two on one node would fail together. For a trial on fewer than three nodes, delete this.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: scheduler}
      containers:
        - name: scheduler
          image: shoal
          args:
            - scheduler
            - --config=/etc/shoal/scheduler.toml
            - --name=$(POD)
            - --advertise-client-urls=https://$(POD).shoal-scheduler.$(NAMESPACE).svc:2379
            - --advertise-peer-urls=https://$(POD).shoal-scheduler.$(NAMESPACE).svc:2380
            # An empty scheduler founds a cluster only if all of these are empty. Otherwise it joins, or waits.
            - --peers=https://shoal-scheduler-0.shoal-scheduler.$(NAMESPACE).svc:2380,https://shoal-scheduler-1.shoal-scheduler.$(NAMESPACE).svc:2380,https://shoal-scheduler-2.shoal-scheduler.$(NAMESPACE).svc:2380
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          # The ports need a client certificate, which the kubelet lacks. A start waits for the other schedulers.
          startupProbe:
            exec: &ping {command: [/shoal, ctl, ping, "127.0.0.1:2379", --config, /etc/shoal/scheduler.toml]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          readinessProbe: {exec: *ping, periodSeconds: 10, timeoutSeconds: 5}
          livenessProbe: {exec: *ping, periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 6}
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 2Gi}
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
          configMap: {name: shoal-scheduler}
        - name: tls
          secret: {secretName: shoal-member}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}

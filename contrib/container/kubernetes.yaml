# Three nodes. quorate-0 creates the cluster; the others wait for their token:
#
#   kubectl exec quorate-0 -- quorate invite --name quorate-1,quorate-2 |
#       kubectl create secret generic quorate-join --from-file=token=/dev/stdin
#
# Keep that secret: it prevents quorate-0 from founding a second cluster if it loses its volume.
apiVersion: v1
kind: Service
metadata: {name: quorate}
spec:
  clusterIP: None
  # No node is ready before the nodes have found each other.
  publishNotReadyAddresses: true
  selector: {app: quorate}
  ports: [{name: peers, port: 9901}, {name: http, port: 9902}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: quorate}
spec:
  serviceName: quorate
  replicas: 3
  # After an outage, the first pod is not ready without the second.
  podManagementPolicy: Parallel
  # A node that has just started does not vote for `dead_after`.
  minReadySeconds: 10
  selector: {matchLabels: {app: quorate}}
  template:
    metadata: {labels: {app: quorate}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A master waits for its programs and hooks.
      terminationGracePeriodSeconds: 600
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: quorate}}}
      containers:
        - name: quorate
          image: localhost/quorate:latest    # push it to your registry, and name that
          imagePullPolicy: IfNotPresent
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: QUORATE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: QUORATE_ADVERTISE, value: "$(QUORATE_NAME).quorate.$(NAMESPACE).svc.cluster.local:9901"}
            - {name: QUORATE_CLUSTER, value: shop}
            - {name: QUORATE_FOUNDER, value: quorate-0}
            - {name: QUORATE_JOIN_FILE, value: /invitation/token}
          # Nothing answers while a node waits to join.
          startupProbe: {httpGet: {path: /liveness, port: 9902}, periodSeconds: 2, failureThreshold: 1800}
          livenessProbe: {httpGet: {path: /liveness, port: 9902}, periodSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readiness, port: 9902}, periodSeconds: 2}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: state, mountPath: /var/lib/quorate}
            - {name: invitation, mountPath: /invitation, readOnly: true}
      volumes:
        - {name: invitation, secret: {secretName: quorate-join, optional: true}}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: quorate}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: quorate}}

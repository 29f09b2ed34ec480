# Three nodes, which found their cluster from a list and a secret. Create the secret first:
#
#   openssl rand -hex 16 | kubectl create secret generic quorate --from-file=secret=/dev/stdin
#
# A pod that has lost its volume needs a join token as the key `token` of the secret quorate-join, and a restart.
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
      # With an `fsGroup`, the default would open the node's key to that group in each new pod.
      securityContext: {fsGroupChangePolicy: OnRootMismatch}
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
            - name: QUORATE_PEERS
              value: >-
                quorate-0=quorate-0.quorate.$(NAMESPACE).svc.cluster.local,
                quorate-1=quorate-1.quorate.$(NAMESPACE).svc.cluster.local,
                quorate-2=quorate-2.quorate.$(NAMESPACE).svc.cluster.local
            - {name: QUORATE_SECRET, valueFrom: {secretKeyRef: {name: quorate, key: secret}}}
            - {name: QUORATE_JOIN, valueFrom: {secretKeyRef: {name: quorate-join, key: token, optional: true}}}
          # Nothing answers while a node waits to join.
          startupProbe: {httpGet: {path: /liveness, port: 9902}, periodSeconds: 2, failureThreshold: 1800}
          livenessProbe: {httpGet: {path: /liveness, port: 9902}, periodSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readiness, port: 9902}, periodSeconds: 2}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: state, mountPath: /var/lib/quorate}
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

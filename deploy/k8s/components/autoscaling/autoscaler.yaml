# Needs an adapter that serves two external metrics. For prometheus-adapter, these are the rules:
#   externalRules:
#     - seriesQuery: 'vivat_master_slots_wanted{namespace!=""}'
#       resources: {overrides: {namespace: {resource: namespace}}}
#       metricsQuery: max(max_over_time(<<.Series>>{needs="",<<.LabelMatchers>>}[1m]))
#     - seriesQuery: 'vivat_master_tasks_waiting{namespace!=""}'
#       resources: {overrides: {namespace: {resource: namespace}}}
#       metricsQuery: >-
#         0 * (max(vivat_master_leads{<<.LabelMatchers>>}) > 0)
#         unless max(vivat_master_workers{state=~"draining|lost",<<.LabelMatchers>>}) > 0
#         unless max(min_over_time(vivat_worker_attempts_running{<<.LabelMatchers>>}[4m])) > 0
#
# Only the leader has the first metric, so its rule looks back over an election.
#
# The second rule is a brake. While a metric has no value, Kubernetes adds pods but removes none.
# This one is 0 if a worker can go without harm, and has no value otherwise. It has the name and the
# target of release 0.5.0, so that an adapter with only the rule of that release still adds workers.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: vivat-worker
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: vivat-worker
  # The volumes of this many workers must hold all datasets with their copies.
  minReplicas: 3
  # Never lower than the present number of workers: Kubernetes would remove the others at once.
  maxReplicas: 20
  metrics:
    - type: External
      external:
        metric:
          name: vivat_master_slots_wanted
        # The `slots` of worker.toml.
        target:
          type: AverageValue
          averageValue: "2"
    - type: External
      external:
        metric:
          name: vivat_master_tasks_waiting
        target:
          type: Value
          value: "10"
  behavior:
    scaleUp:
      # A short job needs no new worker. The first rule makes it look a minute longer.
      stabilizationWindowSeconds: 120
      policies:
        - type: Pods
          value: 2
          periodSeconds: 60
    scaleDown:
      stabilizationWindowSeconds: 600
      # Longer than a pod's grace period, so that one has gone before the next is asked to.
      policies:
        - type: Pods
          value: 1
          periodSeconds: 660

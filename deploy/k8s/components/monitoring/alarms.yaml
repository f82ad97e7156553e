# docs/alarms.md says what each alarm means and what to do. Clusters are told apart by their
# namespace and, where Prometheus has several, by the label `cluster` that it adds.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: vivat
spec:
  groups:
    - name: vivat
      rules:
        - alert: VivatNoLeader
          expr: >-
            count by (cluster, namespace) (up{service="vivat-masters"})
            unless on (cluster, namespace)
            sum by (cluster, namespace) (vivat_master_leads) > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: No master of {{ $labels.namespace }} leads. Running attempts continue, but nothing new begins or ends.
        - alert: VivatMasterMissing
          expr: up{service="vivat-masters"} == 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.pod }} does not answer. With one more gone there is no leader."
        - alert: VivatMasterNotFollowing
          expr: max by (cluster, namespace, seat, reason) (vivat_master_not_following_seconds) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "Master {{ $labels.seat }} of {{ $labels.namespace }} does not follow ({{ $labels.reason }}). With one more gone there may be no leader."
        - alert: VivatMasterBehind
          expr: >-
            max by (cluster, namespace) (vivat_master_applied_index)
            - on (cluster, namespace) group_right vivat_master_applied_index > 20000
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.pod }} is far behind the others and does not catch up."
        - alert: VivatManyElections
          expr: increase(vivat_master_elections_total[10m]) > 5
          labels: {severity: warning}
          annotations:
            summary: Leadership changes again and again. Disks or cores of the masters are too slow.
        - alert: VivatWorkersLost
          expr: sum by (cluster, namespace) (increase(vivat_master_workers_expired_total[15m])) > 0
          labels: {severity: warning}
          annotations:
            summary: A worker sent no heartbeat for ten seconds. Its work is done again elsewhere.
        # A worker on trial is getting well by itself.
        - alert: VivatWorkerUnhealthy
          expr: >-
            max by (cluster, namespace, worker, cause)
            (vivat_master_workers_unhealthy{status=~"unhealthy|impaired"}) > 0
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.worker }} of {{ $labels.namespace }} is connected, but not healthy ({{ $labels.cause }}). `vivat node show {{ $labels.worker }}` says why."
        - alert: VivatWorkerFull
          expr: max by (cluster, namespace) (vivat_master_workers_full) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: A worker has little or no room for datasets. `vivat cluster status` names it and the largest owners.
        - alert: VivatNoWorkers
          expr: >-
            max by (cluster, namespace) (vivat_master_workers{state="live"}) == 0
            and on (cluster, namespace)
            max by (cluster, namespace) (vivat_master_jobs{state=~"queued|running"}) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: Jobs wait, and there is no worker.
        - alert: VivatJobsStuck
          expr: >-
            max by (cluster, namespace) (vivat_master_jobs{state="running"}) > 0
            and on (cluster, namespace)
            sum by (cluster, namespace) (rate(vivat_master_attempts_finished_total[15m])) == 0
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: Jobs run, and for half an hour no attempt has ended.
        - alert: VivatJobsNotStored
          expr: max by (cluster, namespace) (vivat_master_jobs_unstored) > 0
          for: 1h
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} ended jobs could not be stored in a dataset. They stay in the list of jobs."
        # The counter shows a failure that a success has followed before the next scrape.
        - alert: VivatScheduledRunFailed
          expr: >-
            max by (cluster, namespace) (vivat_master_schedules_failing{state="failed"}) > 0
            or sum by (cluster, namespace)
            (increase(vivat_master_schedule_runs_total{state="failed"}[15m])) > 0
          labels: {severity: warning}
          annotations:
            summary: A run of a schedule in {{ $labels.namespace }} has failed.
        - alert: VivatScheduledRunRefused
          expr: >-
            max by (cluster, namespace) (vivat_master_schedules_failing{state="refused"}) > 0
            or sum by (cluster, namespace)
            (increase(vivat_master_schedule_runs_total{state="refused"}[15m])) > 0
          labels: {severity: warning}
          annotations:
            summary: The masters of {{ $labels.namespace }} have refused a run of a schedule.
        - alert: VivatScheduledRunOverdue
          expr: max by (cluster, namespace) (vivat_master_schedules_overdue) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} schedules have a run that is due, and has not started."
        - alert: VivatScheduleHasGap
          expr: max by (cluster, namespace) (vivat_master_schedule_gap_times) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} due times of schedules lack a successful run."
        - alert: VivatScheduleStopped
          expr: max by (cluster, namespace) (vivat_master_schedules_stopped) > 0
          labels: {severity: warning}
          annotations:
            summary: A schedule in {{ $labels.namespace }} starts no runs until somebody acts.
        - alert: VivatCertificateExpires
          expr: vivat_master_certificate_expiry_timestamp_seconds - time() < 3600
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "The certificate of {{ $labels.pod }} expires within an hour and was not renewed."
        # From kube-state-metrics. Without any success, the time since the installation counts.
        - alert: VivatAuthorityExpires
          expr: >-
            min by (cluster, namespace) (vivat_master_authority_expiry_timestamp_seconds)
            - time() < 180 * 86400
          labels: {severity: warning}
          annotations:
            summary: The authority of {{ $labels.namespace }} expires within half a year.
        - alert: VivatMetricsAbsent
          expr: absent(vivat_master_leads)
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: No master's metrics arrive, so other alarms cannot fire.
        - alert: VivatBackupOld
          expr: >-
            time() - (kube_cronjob_status_last_successful_time{cronjob="vivat-backup"}
            or kube_cronjob_created{cronjob="vivat-backup"}) > 2 * 86400
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "For two days no backup of {{ $labels.namespace }} was saved."
        - alert: VivatVolumeFull
          expr: >-
            kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-vivat-.*"}
            / kubelet_volume_stats_capacity_bytes{persistentvolumeclaim=~"data-vivat-.*"} < 0.1
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.persistentvolumeclaim }} has less than a tenth left."

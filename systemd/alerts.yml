# Alert rules for Prometheus. Scrape /metrics on STATUS_LISTEN of every node with the job name raft-sidecar. Each
# problem that `raft-sidecar status` shows is one alert: the label `name` says which one, and `raft-sidecar why` on that
# node says what to do. If you scrape several clusters, give the targets of each the label `cluster`.
# Machines that an autoscaler removes raise no alert, if your service discovery drops them within five minutes.
# A workflow that waits for a message raises no alert. To notice missing messages, watch `wait-timed-out` and
# `message-late` in `raft_sidecar_queue_workflow_events_total`.
# The annotation `runbook` names the entry in the manual. The deb installs that path under /usr/lib/raft-sidecar.
#
# Copy this file next to a prometheus.yml with these lines:
#
#   rule_files:
#     - alerts.yml
#   scrape_configs:
#     - job_name: raft-sidecar
#       static_configs:
#         - targets: ['n1:4002', 'n2:4002', 'n3:4002']
#           labels: { cluster: orders }
groups:
  - name: raft-sidecar
    rules:
      - alert: RaftSidecarWritesFail
        expr: raft_sidecar_problem{severity="critical",name!~"history-forked|store-full|stores-differ|instances-differ|listener-.*"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'Commands or all writes through {{ $labels.instance }} fail: {{ $labels.name }}. Run `raft-sidecar why` there.'
          runbook: 'docs/reference/problems.md#{{ $labels.name }}'
      # A listener's problem is critical only if callers wait for it. Its name may change while it lasts.
      - alert: RaftSidecarListenerStuck
        expr: max without (name) (raft_sidecar_problem{severity="critical",name=~"listener-.*"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The listener of {{ $labels.instance }} is stuck, so barriers and calls with `wait=delivered` fail there. Run `raft-sidecar why` there.'
          runbook: 'docs/reference/problems.md#listener-failing'
      # Nodes that are down cannot report a problem.
      - alert: RaftSidecarClusterDown
        expr: max by (job, cluster) (up{job="raft-sidecar"}) == 0 or absent(up{job="raft-sidecar"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No node{{ with $labels.cluster }} of {{ . }}{{ end }} answers, so writes and reads fail. Run `systemctl status raft-sidecar@NAME` on each machine.'
          runbook: 'docs/reference/problems.md#no-leader'
      # Only voters count. A lost voter is replaced after a minute, if a member stands by.
      - alert: RaftSidecarMajorityAtRisk
        expr: >-
          count by (job, cluster) (
            raft_sidecar_voters_reachable < ignoring (role) raft_sidecar_members{role="voter"}
            and raft_sidecar_voters_reachable <= ignoring (role) floor(raft_sidecar_members{role="voter"} / 2) + 1
            and raft_sidecar_holds_quorum == 1
          )
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: 'Voters{{ with $labels.cluster }} of {{ . }}{{ end }} are missing, and one more failure stops all writes. Run `raft-sidecar voters`.'
          runbook: 'docs/reference/problems.md#member-unreachable'
      # The problems that this rule leaves out have their own rules below. `member-lost` has none. Nor has
      # `application-upgrade-pending`, because an instance may stay at the old release to keep the way back open.
      - alert: RaftSidecarProblem
        expr: raft_sidecar_problem{severity="warning",member="",name!~"calls-failing|store-full|key-window-short|limit-near|queue-.*|group-blocked|jobs-failed|backup-.*|outbox-stuck|machine-timer-failed|member-lost|application-upgrade-pending"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} reports {{ $labels.name }}. Run `raft-sidecar why` there.'
          runbook: 'docs/reference/problems.md#{{ $labels.name }}'
      # Every node reports the problems of the other members, so this rule alerts once for a member.
      - alert: RaftSidecarMemberProblem
        expr: max by (job, cluster, name, member) (raft_sidecar_problem{severity="warning",member!="",name!~"calls-failing|member-lost|certificate-expired"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Nodes report {{ $labels.name }} for {{ $labels.member }}. Run `raft-sidecar why`.'
          runbook: 'docs/reference/problems.md#{{ $labels.name }}'
      # A problem that comes and goes hides this one in some scrapes, so the rule bridges short gaps.
      - alert: RaftSidecarCallsFail
        expr: max_over_time(raft_sidecar_problem{name="calls-failing",member=""}[2m]) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Calls keep failing on {{ $labels.instance }}. Run `raft-sidecar why` to see the last error.'
          runbook: 'docs/reference/problems.md#calls-failing'
      # Open connections still work, but the next restart or break of the network can stop all writes.
      - alert: RaftSidecarCertificateExpired
        expr: max by (job, cluster) (raft_sidecar_problem{name="certificate-expired"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A certificate is not valid, so nodes cannot connect again. Run `raft-sidecar why` before you restart one.'
          runbook: 'docs/reference/problems.md#certificate-expired'
      - alert: RaftSidecarDown
        expr: up{job="raft-sidecar"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not answer. Run `systemctl status raft-sidecar@NAME` there.'
          runbook: 'docs/reference/problems.md#member-unreachable'
      # Restarts hand leadership over, which is no problem. `increase` extrapolates: it can turn 3 into 3.2.
      - alert: RaftSidecarLeaderChanges
        expr: sum without (reason) (increase(raft_sidecar_leader_changes_total{reason!~"start|transferred"}[15m])) > 3.5
        labels: { severity: warning }
        annotations:
          summary: 'The cluster often loses its leader, as {{ $labels.instance }} sees it. The label `reason` of raft_sidecar_leader_changes_total says why.'
          runbook: 'docs/reference/problems.md#no-leader'
      - alert: RaftSidecarDiskFillsUp
        expr: predict_linear(raft_sidecar_disk_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} will be full within four hours. Run `df -h` there.'
          runbook: 'docs/reference/problems.md#disk-nearly-full'
      # The problem ends when one side stops, so this rule does not wait. The side with a majority still accepts writes.
      - alert: RaftSidecarHistoryForked
        expr: max by (job, cluster) (raft_sidecar_problem{name="history-forked"}) == 1
        labels: { severity: critical }
        annotations:
          summary: 'The nodes have different histories, and acknowledged writes may be missing. Keep every data directory, and run `raft-sidecar why`.'
          runbook: 'docs/reference/problems.md#history-forked'
      # A difference may end when the wrong data is deleted, so this rule does not wait.
      - alert: RaftSidecarStoresDiffer
        expr: max by (job, cluster, member) (raft_sidecar_problem{name="stores-differ",severity="critical"}) == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ with $labels.member }}The store of {{ . }} differs from that of the majority{{ else }}The stores differ, and none has a majority{{ end }}. Run `raft-sidecar why` before you replace anything.'
          runbook: 'docs/reference/problems.md#stores-differ'
      # Writes still succeed, but clients may get wrong answers.
      - alert: RaftSidecarInstancesDiffer
        expr: max by (job, cluster) (raft_sidecar_problem{name="instances-differ"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'Instances of the application differ, and all still serve. Run `raft-sidecar why` before you repair one.'
          runbook: 'docs/reference/problems.md#instances-differ'
      # Equal digests may end a finding between two scrapes, although clients have got different answers.
      - alert: RaftSidecarInstancesDiffered
        expr: >-
          max by (job, cluster) (increase(raft_sidecar_application_differences_total{kind="different"}[15m])) > 0
          unless on (job, cluster)
          max_over_time(ALERTS{alertstate="firing",alertname="RaftSidecarInstancesDiffer"}[20m])
          unless on (job, cluster)
          max_over_time(ALERTS{alertstate="firing",name="instance-set-aside"}[20m])
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'Instances of the application have differed for a short time. The log of any node names the command.'
          runbook: 'docs/reference/problems.md#instances-differ'
      # Every node has the same store, so these rules alert once for a cluster.
      - alert: RaftSidecarStoreFull
        expr: max by (job, cluster) (raft_sidecar_problem{name="store-full"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The store is full, so new keys and jobs are refused. Run `raft-sidecar why` to see what takes the room.'
          runbook: 'docs/reference/problems.md#store-full'
      - alert: RaftSidecarOutcomesRefused
        expr: max by (job, cluster) (raft_sidecar_problem{name="store-full",severity="critical"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The store has used up its reserve, so workers keep their outcomes. Keep them running, and run `raft-sidecar why`.'
          runbook: 'docs/reference/problems.md#store-full'
      - alert: RaftSidecarKeyWindowShort
        expr: max by (job, cluster) (raft_sidecar_problem{name="key-window-short"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Idempotency keys are kept for less than an hour. Run `raft-sidecar why` to see for how long.'
          runbook: 'docs/reference/problems.md#key-window-short'
      - alert: RaftSidecarLimitNear
        expr: >-
          max by (job, cluster, limit) (raft_sidecar_limit_used{limit!~"node-.*"} / raft_sidecar_limit_max) >= 0.9
          or raft_sidecar_limit_used{limit=~"node-.*"} / raft_sidecar_limit_max >= 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'At most a tenth of the limit on {{ $labels.limit }} is left. Run `raft-sidecar why`{{ with $labels.instance }} on {{ . }}{{ end }}.'
          runbook: 'docs/reference/problems.md#limit-near'
      - alert: RaftSidecarMachineProblem
        expr: max by (job, cluster, name) (raft_sidecar_problem{name=~"outbox-stuck|machine-timer-failed"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The state machine of the application reports {{ $labels.name }}. Run `raft-sidecar why`.'
          runbook: 'docs/reference/problems.md#{{ $labels.name }}'
      # The reason is not a label of the alert, because each change of it would start the five minutes again.
      - alert: RaftSidecarQueueStuck
        expr: max by (job, cluster, queue) (raft_sidecar_queue_stuck) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Jobs wait too long in the queue {{ $labels.queue }}. Run `raft-sidecar why`.'
          runbook: 'docs/reference/problems.md#queue-behind'
      - alert: RaftSidecarQueueFull
        expr: max by (job, cluster, queue) (max_over_time(raft_sidecar_queue_full[2m])) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The queue {{ $labels.queue }} is at its limit, and refuses new jobs. Run `raft-sidecar why`.'
          runbook: 'docs/reference/problems.md#queue-full'
      - alert: RaftSidecarJobsFailed
        expr: max by (job, cluster, queue) (raft_sidecar_queue_jobs{state="failed"}) > 0 unless max by (job, cluster, queue) (raft_sidecar_queue_jobs{state="failed"}) <= max by (job, cluster, queue) (raft_sidecar_queue_ignored_failed_jobs)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The queue {{ $labels.queue }} has failed jobs. Run `raft-sidecar jobs {{ $labels.queue }} --state failed`.'
          runbook: 'docs/reference/problems.md#jobs-failed'
      # A cluster reports neither problem until it has had a regular backup, or an attempt at one.
      - alert: RaftSidecarBackupOverdue
        expr: max by (job, cluster) (raft_sidecar_problem{name="backup-overdue"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Backups have stopped. Run `raft-sidecar why` to see the age of the newest one.'
          runbook: 'docs/reference/problems.md#backup-overdue'
      - alert: RaftSidecarBackupFailed
        expr: max by (job, cluster) (raft_sidecar_problem{name="backup-failed"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A backup or its copy has failed. Run `raft-sidecar why` to see where and why.'
          runbook: 'docs/reference/problems.md#backup-failed'

# Unit tests of systemd/alerts.yml, for `promtool test rules`.
rule_files: [../../../../systemd/alerts.yml]
evaluation_interval: 15s
tests:
  - name: a critical problem alerts after half a minute, and a warning after five minutes
    interval: 15s
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="no-leader",severity="critical",member=""}
        values: 1x40
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="member-unreachable",severity="warning",member="n2"}
        values: 1x40
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n3",name="member-unreachable",severity="warning",member="n2"}
        values: 1x40
    alert_rule_test:
      - { eval_time: 15s, alertname: RaftSidecarWritesFail, exp_alerts: [] }
      - eval_time: 30s
        alertname: RaftSidecarWritesFail
        exp_alerts:
          - exp_labels: { job: raft-sidecar, instance: n1, name: no-leader, severity: critical }
            exp_annotations:
              summary: "Commands or all writes through n1 fail: no-leader. Run `raft-sidecar why` there."
              runbook: "docs/reference/problems.md#no-leader"
      - { eval_time: 4m, alertname: RaftSidecarMemberProblem, exp_alerts: [] }
      - eval_time: 5m
        alertname: RaftSidecarMemberProblem
        exp_alerts:
          - exp_labels: { job: raft-sidecar, name: member-unreachable, severity: warning, member: n2 }
            exp_annotations:
              summary: "Nodes report member-unreachable for n2. Run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#member-unreachable"
  - name: a stuck listener pages although its problem changes its name, and a failing cache does not
    interval: 15s
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="listener-behind",severity="critical",member=""}
        values: 1 stale
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="listener-failing",severity="critical",member=""}
        values: _ 1x10
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="listener-failing",severity="warning",member=""}
        values: 1x10
    alert_rule_test:
      - { eval_time: 1m, alertname: RaftSidecarWritesFail, exp_alerts: [] }
      - eval_time: 30s
        alertname: RaftSidecarListenerStuck
        exp_alerts:
          - exp_labels: { job: raft-sidecar, instance: n1, severity: critical }
            exp_annotations:
              summary: "The listener of n1 is stuck, so barriers and calls with `wait=delivered` fail there. Run `raft-sidecar why` there."
              runbook: "docs/reference/problems.md#listener-failing"
  - name: a node that cannot be scraped alerts after five minutes
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",instance="n3"}
        values: 1 0x40
    alert_rule_test:
      - { eval_time: 4m, alertname: RaftSidecarDown, exp_alerts: [] }
      - eval_time: 6m
        alertname: RaftSidecarDown
        exp_alerts:
          - exp_labels: { job: raft-sidecar, instance: n3, severity: warning }
            exp_annotations:
              summary: "n3 does not answer. Run `systemctl status raft-sidecar@NAME` there."
              runbook: "docs/reference/problems.md#member-unreachable"
  - name: machines that an autoscaler removes raise no alert, even if two of them voted
    interval: 1m
    input_series:
      - series: up{job="raft-sidecar",instance="n1"}
        values: 1x20
      - series: up{job="raft-sidecar",instance="w9"}
        values: 1 0 0 0 stale
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="member-unreachable",severity="warning",member="w9"}
        values: _ 1 stale
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="member-lost",severity="warning",member="w9"}
        values: _ _ 1x20
      - series: raft_sidecar_holds_quorum{job="raft-sidecar",instance="n1"}
        values: 1x20
      - series: raft_sidecar_members{job="raft-sidecar",instance="n1",role="voter"}
        values: 5x20
      - series: raft_sidecar_members{job="raft-sidecar",instance="n1",role="standby"}
        values: 45 45 2x20
      - series: raft_sidecar_voters_reachable{job="raft-sidecar",instance="n1"}
        values: 5 3 3 5x20
    promql_expr_test:
      - { eval_time: 15m, expr: 'count_over_time(ALERTS{alertstate="firing"}[15m])', exp_samples: [] }
  - name: the majority is at risk when two of five voters stay away, but not with one, and not in a cluster of one
    interval: 1m
    input_series:
      - series: raft_sidecar_holds_quorum{job="raft-sidecar",cluster="orders"}
        values: 1x5
      - series: raft_sidecar_members{job="raft-sidecar",cluster="orders",role="voter"}
        values: 5x5
      - series: raft_sidecar_voters_reachable{job="raft-sidecar",cluster="orders"}
        values: 3x5
      - series: raft_sidecar_holds_quorum{job="raft-sidecar",cluster="users"}
        values: 1x5
      - series: raft_sidecar_members{job="raft-sidecar",cluster="users",role="voter"}
        values: 5x5
      - series: raft_sidecar_voters_reachable{job="raft-sidecar",cluster="users"}
        values: 4x5
      - series: raft_sidecar_holds_quorum{job="raft-sidecar",cluster="single"}
        values: 1x5
      - series: raft_sidecar_members{job="raft-sidecar",cluster="single",role="voter"}
        values: 1x5
      - series: raft_sidecar_voters_reachable{job="raft-sidecar",cluster="single"}
        values: 1x5
    alert_rule_test:
      - eval_time: 4m
        alertname: RaftSidecarMajorityAtRisk
        exp_alerts:
          - exp_labels: { job: raft-sidecar, cluster: orders, severity: warning }
            exp_annotations:
              summary: "Voters of orders are missing, and one more failure stops all writes. Run `raft-sidecar voters`."
              runbook: "docs/reference/problems.md#member-unreachable"
  - name: a total outage is critical, and a single node that is down is not
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",cluster="orders",instance="n1"}
        values: 1 0x20
      - series: up{job="raft-sidecar",cluster="orders",instance="n2"}
        values: 1 0x20
      - series: up{job="raft-sidecar",cluster="users",instance="n1"}
        values: 1 0x20
      - series: up{job="raft-sidecar",cluster="users",instance="n2"}
        values: 1x20
    alert_rule_test:
      - { eval_time: 1m, alertname: RaftSidecarClusterDown, exp_alerts: [] }
      - eval_time: 2m
        alertname: RaftSidecarClusterDown
        exp_alerts:
          - exp_labels: { job: raft-sidecar, cluster: orders, severity: critical }
            exp_annotations:
              summary: "No node of orders answers, so writes and reads fail. Run `systemctl status raft-sidecar@NAME` on each machine."
              runbook: "docs/reference/problems.md#no-leader"
  - name: a cluster without any target is critical
    interval: 15s
    input_series: []
    alert_rule_test:
      - eval_time: 2m
        alertname: RaftSidecarClusterDown
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: critical }
            exp_annotations:
              summary: "No node answers, so writes and reads fail. Run `systemctl status raft-sidecar@NAME` on each machine."
              runbook: "docs/reference/problems.md#no-leader"
  - name: a rolling restart does not alert, although each new process finds a leader
    interval: 1m
    input_series:
      - series: raft_sidecar_leader_changes_total{job="raft-sidecar",instance="n1",reason="start"}
        values: 1 1 0 1 1 1 1x20
      - series: raft_sidecar_leader_changes_total{job="raft-sidecar",instance="n1",reason="transferred"}
        values: 0 1 0 0 1 2 3x20
      - series: raft_sidecar_leader_changes_total{job="raft-sidecar",instance="n1",reason="disconnected"}
        values: 0 0 0 0 0 0 1x20
    alert_rule_test:
      - { eval_time: 10m, alertname: RaftSidecarLeaderChanges, exp_alerts: [] }
      - { eval_time: 14m, alertname: RaftSidecarLeaderChanges, exp_alerts: [] }
  - name: a leader that is lost three times within a quarter of an hour does not alert, and four times does
    interval: 1m
    input_series:
      - series: raft_sidecar_leader_changes_total{job="raft-sidecar",instance="n2",reason="silent"}
        values: 0 0 1 2 2 3 3x20
      - series: raft_sidecar_leader_changes_total{job="raft-sidecar",instance="n1",reason="silent"}
        values: 0 0 1 2 2 3 3x20
      - series: raft_sidecar_leader_changes_total{job="raft-sidecar",instance="n1",reason="no-quorum"}
        values: 0 0 0 0 0 0 0 1x20
    alert_rule_test:
      - eval_time: 10m
        alertname: RaftSidecarLeaderChanges
        exp_alerts:
          - exp_labels: { job: raft-sidecar, instance: n1, severity: warning }
            exp_annotations:
              summary: "The cluster often loses its leader, as n1 sees it. The label `reason` of raft_sidecar_leader_changes_total says why."
              runbook: "docs/reference/problems.md#no-leader"
  - name: a disk that fills up alerts hours before it is full, and a disk that stays half full does not
    interval: 1m
    input_series:
      - series: raft_sidecar_disk_free_bytes{job="raft-sidecar",instance="n1"}
        values: 200000000000-1000000000x90
      - series: raft_sidecar_disk_free_bytes{job="raft-sidecar",instance="n2"}
        values: 20000000000x90
    alert_rule_test:
      - eval_time: 1h
        alertname: RaftSidecarDiskFillsUp
        exp_alerts:
          - exp_labels: { job: raft-sidecar, instance: n1, severity: warning }
            exp_annotations:
              summary: "The disk of n1 will be full within four hours. Run `df -h` there."
              runbook: "docs/reference/problems.md#disk-nearly-full"
  - name: a full store, a stuck queue and failed jobs alert once for a cluster, also when the reason changes
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="store-full",severity="warning",member=""}
        values: 1x6
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="store-full",severity="warning",member=""}
        values: 1x6
      - series: raft_sidecar_queue_stuck{job="raft-sidecar",instance="n1",queue="mails",reason="slots-busy"}
        values: 1 1 1 stale
      - series: raft_sidecar_queue_stuck{job="raft-sidecar",instance="n1",queue="mails",reason="no-workers"}
        values: _ _ _ 1 1 1
      - series: raft_sidecar_queue_jobs{job="raft-sidecar",instance="n1",queue="mails",state="failed"}
        values: 0x6
      - series: raft_sidecar_queue_jobs{job="raft-sidecar",instance="n1",queue="mails",state="waiting"}
        values: 9x6
      - series: raft_sidecar_queue_jobs{job="raft-sidecar",instance="n1",queue="bills",state="failed"}
        values: 2x6
      - series: raft_sidecar_queue_jobs{job="raft-sidecar",instance="n2",queue="bills",state="failed"}
        values: 2x6
    alert_rule_test:
      - eval_time: 30s
        alertname: RaftSidecarStoreFull
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: critical }
            exp_annotations:
              summary: "The store is full, so new keys and jobs are refused. Run `raft-sidecar why` to see what takes the room."
              runbook: "docs/reference/problems.md#store-full"
      - { eval_time: 4m, alertname: RaftSidecarQueueStuck, exp_alerts: [] }
      - eval_time: 5m
        alertname: RaftSidecarQueueStuck
        exp_alerts:
          - exp_labels: { job: raft-sidecar, queue: mails, severity: warning }
            exp_annotations:
              summary: "Jobs wait too long in the queue mails. Run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#queue-behind"
      - eval_time: 5m
        alertname: RaftSidecarJobsFailed
        exp_alerts:
          - exp_labels: { job: raft-sidecar, queue: bills, severity: warning }
            exp_annotations:
              summary: "The queue bills has failed jobs. Run `raft-sidecar jobs bills --state failed`."
              runbook: "docs/reference/problems.md#jobs-failed"

  - name: failed children of ended parents do not alert, but another failed job beside them does
    interval: 1m
    input_series:
      - series: raft_sidecar_queue_jobs{job="raft-sidecar",instance="n1",queue="parcels",state="failed"}
        values: 2x6 3x6
      - series: raft_sidecar_queue_ignored_failed_jobs{job="raft-sidecar",instance="n1",queue="parcels"}
        values: 2x13
    alert_rule_test:
      - { eval_time: 6m, alertname: RaftSidecarJobsFailed, exp_alerts: [] }
      - eval_time: 13m
        alertname: RaftSidecarJobsFailed
        exp_alerts:
          - exp_labels: { job: raft-sidecar, queue: parcels, severity: warning }
            exp_annotations:
              summary: "The queue parcels has failed jobs. Run `raft-sidecar jobs parcels --state failed`."
              runbook: "docs/reference/problems.md#jobs-failed"

  - name: a queue that is full in most scrapes alerts once, although each finished job makes room for a moment
    interval: 1m
    input_series:
      - series: raft_sidecar_queue_full{job="raft-sidecar",instance="n1",queue="mails",limit="maxWaiting"}
        values: 1 1 stale 1 1 1 1
      - series: raft_sidecar_queue_full{job="raft-sidecar",instance="n2",queue="mails",limit="maxWaiting"}
        values: 1 1 stale 1 1 1 1
    alert_rule_test:
      - { eval_time: 4m, alertname: RaftSidecarQueueFull, exp_alerts: [] }
      - eval_time: 5m
        alertname: RaftSidecarQueueFull
        exp_alerts:
          - exp_labels: { job: raft-sidecar, queue: mails, severity: warning }
            exp_annotations:
              summary: "The queue mails is at its limit, and refuses new jobs. Run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#queue-full"

  - name: a store beyond its reserve, and a short window of keys, each alert once for a cluster
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="store-full",severity="critical",member=""}
        values: 1x6
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="store-full",severity="critical",member=""}
        values: 1x6
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="key-window-short",severity="warning",member=""}
        values: 1x6
    alert_rule_test:
      - eval_time: 1m
        alertname: RaftSidecarOutcomesRefused
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: critical }
            exp_annotations:
              summary: "The store has used up its reserve, so workers keep their outcomes. Keep them running, and run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#store-full"
      - eval_time: 5m
        alertname: RaftSidecarKeyWindowShort
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: warning }
            exp_annotations:
              summary: "Idempotency keys are kept for less than an hour. Run `raft-sidecar why` to see for how long."
              runbook: "docs/reference/problems.md#key-window-short"

  - name: an expired certificate is critical
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="certificate-expired",severity="warning",member="n2"}
        values: 1x6
    alert_rule_test:
      - eval_time: 1m
        alertname: RaftSidecarCertificateExpired
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: critical }
            exp_annotations:
              summary: "A certificate is not valid, so nodes cannot connect again. Run `raft-sidecar why` before you restart one."
              runbook: "docs/reference/problems.md#certificate-expired"

  - name: a limit of the cluster alerts once, and a limit of a node names the node
    interval: 1m
    input_series:
      - series: raft_sidecar_limit_used{job="raft-sidecar",instance="n1",limit="queues"}
        values: 900x6
      - series: raft_sidecar_limit_max{job="raft-sidecar",instance="n1",limit="queues"}
        values: 1000x6
      - series: raft_sidecar_limit_used{job="raft-sidecar",instance="n2",limit="queues"}
        values: 900x6
      - series: raft_sidecar_limit_max{job="raft-sidecar",instance="n2",limit="queues"}
        values: 1000x6
      - series: raft_sidecar_limit_used{job="raft-sidecar",instance="n1",limit="node-streams"}
        values: 899x6
      - series: raft_sidecar_limit_max{job="raft-sidecar",instance="n1",limit="node-streams"}
        values: 1000x6
      - series: raft_sidecar_limit_used{job="raft-sidecar",instance="n2",limit="node-streams"}
        values: 900x6
      - series: raft_sidecar_limit_max{job="raft-sidecar",instance="n2",limit="node-streams"}
        values: 1000x6
    alert_rule_test:
      - eval_time: 5m
        alertname: RaftSidecarLimitNear
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: warning, limit: queues }
            exp_annotations:
              summary: "At most a tenth of the limit on queues is left. Run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#limit-near"
          - exp_labels: { job: raft-sidecar, severity: warning, limit: node-streams, instance: n2 }
            exp_annotations:
              summary: "At most a tenth of the limit on node-streams is left. Run `raft-sidecar why` on n2."
              runbook: "docs/reference/problems.md#limit-near"

  - name: a problem of the state machine alerts once for the cluster
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="outbox-stuck",severity="warning",member=""}
        values: 1x6
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="outbox-stuck",severity="warning",member=""}
        values: 1x6
    alert_rule_test:
      - eval_time: 5m
        alertname: RaftSidecarProblem
        exp_alerts: []
      - eval_time: 5m
        alertname: RaftSidecarMachineProblem
        exp_alerts:
          - exp_labels: { job: raft-sidecar, name: outbox-stuck, severity: warning }
            exp_annotations:
              summary: "The state machine of the application reports outbox-stuck. Run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#outbox-stuck"

  - name: failing calls alert although some scrapes miss them, but not after a short outage
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{instance="n1",name="calls-failing",severity="warning",member=""}
        values: 1 stale 1 stale 1 stale 1
      - series: raft_sidecar_problem{instance="n2",name="calls-failing",severity="warning",member=""}
        values: 1 stale
    alert_rule_test:
      - eval_time: 6m
        alertname: RaftSidecarCallsFail
        exp_alerts:
          - exp_labels: { instance: n1, name: calls-failing, severity: warning }
            exp_annotations:
              summary: "Calls keep failing on n1. Run `raft-sidecar why` to see the last error."
              runbook: "docs/reference/problems.md#calls-failing"

  - name: a fork alerts at once, once for a cluster, and not as failing writes
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",cluster="a",instance="n1",name="history-forked",severity="critical",member=""}
        values: 1x2
      - series: raft_sidecar_problem{job="raft-sidecar",cluster="a",instance="n2",name="history-forked",severity="critical",member=""}
        values: 1x2
    alert_rule_test:
      - { eval_time: 2m, alertname: RaftSidecarWritesFail, exp_alerts: [] }
      - eval_time: 0m
        alertname: RaftSidecarHistoryForked
        exp_alerts:
          - exp_labels: { job: raft-sidecar, cluster: a, severity: critical }
            exp_annotations:
              summary: "The nodes have different histories, and acknowledged writes may be missing. Keep every data directory, and run `raft-sidecar why`."
              runbook: "docs/reference/problems.md#history-forked"

  - name: stores that differ alert at once, once for a cluster, and not as failing writes
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",cluster="a",instance="n1",name="stores-differ",severity="critical",member="n3"}
        values: 1x2
      - series: raft_sidecar_problem{job="raft-sidecar",cluster="a",instance="n2",name="stores-differ",severity="critical",member="n3"}
        values: 1x2
      - series: raft_sidecar_problem{job="raft-sidecar",cluster="b",instance="m1",name="stores-differ",severity="critical",member=""}
        values: 1x2
    alert_rule_test:
      - { eval_time: 2m, alertname: RaftSidecarWritesFail, exp_alerts: [] }
      - eval_time: 0m
        alertname: RaftSidecarStoresDiffer
        exp_alerts:
          - exp_labels: { job: raft-sidecar, cluster: a, member: n3, severity: critical }
            exp_annotations:
              summary: "The store of n3 differs from that of the majority. Run `raft-sidecar why` before you replace anything."
              runbook: "docs/reference/problems.md#stores-differ"
          - exp_labels: { job: raft-sidecar, cluster: b, severity: critical }
            exp_annotations:
              summary: "The stores differ, and none has a majority. Run `raft-sidecar why` before you replace anything."
              runbook: "docs/reference/problems.md#stores-differ"

  - name: backups that have stopped or failed each alert once for a cluster
    interval: 1m
    input_series:
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="backup-overdue",severity="warning",member=""}
        values: 1x6
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="backup-overdue",severity="warning",member=""}
        values: 1x6
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="backup-failed",severity="warning",member=""}
        values: 1x6
    alert_rule_test:
      - eval_time: 5m
        alertname: RaftSidecarBackupOverdue
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: warning }
            exp_annotations:
              summary: "Backups have stopped. Run `raft-sidecar why` to see the age of the newest one."
              runbook: "docs/reference/problems.md#backup-overdue"
      - eval_time: 5m
        alertname: RaftSidecarBackupFailed
        exp_alerts:
          - exp_labels: { job: raft-sidecar, severity: warning }
            exp_annotations:
              summary: "A backup or its copy has failed. Run `raft-sidecar why` to see where and why."
              runbook: "docs/reference/problems.md#backup-failed"
  - name: an instance that is set aside, stopped or outdated is critical
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",instance="n1"}
        values: 1x120
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="instance-set-aside",severity="critical",member=""}
        values: 1x80
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="replay-differs",severity="critical",member=""}
        values: 1x80
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n3",name="application-outdated",severity="critical",member=""}
        values: 1x80
      - series: raft_sidecar_application_differences_total{job="raft-sidecar",instance="n1",kind="different"}
        values: 0 1x80
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[10m]))
        exp_samples:
          - { labels: '{alertname="RaftSidecarWritesFail",severity="critical"}', value: 3 }
  - name: instances that differ without a majority raise one critical alert, and none after their repair
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",instance="n1"}
        values: 1x120
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="instances-differ",severity="critical",member="n2"}
        values: _ 1x8 stale
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n2",name="instances-differ",severity="critical",member="n2"}
        values: _ 1x8 stale
      - series: raft_sidecar_application_differences_total{job="raft-sidecar",instance="n1",kind="different"}
        values: 0 1x120
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        exp_samples:
          - { labels: '{alertname="RaftSidecarInstancesDiffer",severity="critical"}', value: 1 }
  - name: a finding that has ended between two scrapes is a warning
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",instance="n1"}
        values: 1x120
      - series: raft_sidecar_application_differences_total{job="raft-sidecar",instance="n1",kind="different"}
        values: 0 0 1x80
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[10m]))
        exp_samples:
          - { labels: '{alertname="RaftSidecarInstancesDiffered",severity="warning"}', value: 1 }
  - name: results that may differ are one warning
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",instance="n1"}
        values: 1x120
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="results-differ",severity="warning",member="n3"}
        values: 1x80
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n3",name="results-differ",severity="warning",member="n3"}
        values: 1x80
      - series: raft_sidecar_application_differences_total{job="raft-sidecar",instance="n1",kind="may-differ"}
        values: 0 1x80
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[10m]))
        exp_samples:
          - { labels: '{alertname="RaftSidecarMemberProblem",severity="warning"}', value: 1 }
  - name: an instance that stays at the old version raises no alert
    interval: 15s
    input_series:
      - series: up{job="raft-sidecar",instance="n1"}
        values: 1x120
      - series: raft_sidecar_problem{job="raft-sidecar",instance="n1",name="application-upgrade-pending",severity="warning",member=""}
        values: 1x80
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[15m]))
        exp_samples: []

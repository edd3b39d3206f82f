# Prometheus alert rules for Atoll; see docs/how-to/monitor.md. The scrape job must be named "atoll".
groups:
  - name: atoll
    rules:
      - alert: AtollDataLost
        expr: atoll_objects_lost > 0 or atoll_partitions_unreadable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds data without a readable copy."
          runbook: docs/how-to/troubleshoot.md#atolldatalost

      - alert: AtollLastCopy
        expr: >-
          atoll_objects_by_redundancy{failures="1"} > 0
          and on (job, instance) atoll_partitions_short > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds objects that one more failure would lose."
          runbook: docs/how-to/troubleshoot.md#atolllastcopy

      - alert: AtollCopiesMissing
        expr: atoll_partitions_short > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} finds partitions that lack a copy or fragment."
          runbook: docs/how-to/troubleshoot.md#atollcopiesmissing

      - alert: AtollVolumeCopiesMissing
        expr: atoll_volumes_short > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Recent writes to volumes on {{ $labels.instance }} lack a copy."
          runbook: docs/how-to/troubleshoot.md#atollvolumecopiesmissing

      - alert: AtollDeviceDown
        expr: atoll_device_down == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Device {{ $labels.device }} on {{ $labels.instance }} is down."
          runbook: docs/how-to/troubleshoot.md#atolldevicedown

      - alert: AtollDeviceSlow
        expr: atoll_device_slow == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Device {{ $labels.device }} is much slower than the others of its class."
          runbook: docs/how-to/troubleshoot.md#atolldeviceslow

      - alert: AtollLinkSlow
        expr: atoll_link_slow == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The link between {{ $labels.node }} and {{ $labels.peer }} is slow."
          runbook: docs/how-to/troubleshoot.md#atolllinkslow

      - alert: AtollDeviceNearlyFull
        expr: atoll_device_nearly_full == 1 or atoll_device_index_nearly_full == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Device {{ $labels.device }} on {{ $labels.instance }} or its index is nearly full."
          runbook: docs/how-to/troubleshoot.md#atolldevicenearlyfull

      - alert: AtollDeviceFull
        expr: atoll_device_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Device {{ $labels.device }} on {{ $labels.instance }} is full."
          runbook: docs/how-to/troubleshoot.md#atolldevicefull

      - alert: AtollVolumesOverProvisioned
        expr: atoll_volume_pools_at_risk > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A pool has volumes larger than itself, and less than 20% of its space is free."
          runbook: docs/how-to/troubleshoot.md#atollvolumesoverprovisioned

      - alert: AtollDeviceCorruption
        expr: delta(atoll_quarantined_payloads[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Device {{ $labels.device }} on {{ $labels.instance }} returned corrupt data."
          runbook: docs/how-to/troubleshoot.md#atolldevicecorruption

      - alert: AtollRestoredFromTrash
        expr: atoll_trash_restores > 0
        labels: {severity: warning}
        annotations:
          summary: "A bug deleted needed data. Device {{ $labels.device }} on {{ $labels.instance }} restored it."
          runbook: docs/how-to/troubleshoot.md#atollrestoredfromtrash

      - alert: AtollScrapeFailing
        expr: up{job="atoll"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          runbook: docs/how-to/troubleshoot.md#atollscrapefailing

      - alert: AtollNodeSilent
        expr: atoll_nodes_silent > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach another node."
          runbook: docs/how-to/troubleshoot.md#atollnodesilent

      - alert: AtollClockOff
        expr: atoll_clock_off == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses clients because its clock is off."
          runbook: docs/how-to/troubleshoot.md#atollclockoff

      - alert: AtollProcessDown
        expr: atoll_role_running == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Process {{ $labels.name }} on {{ $labels.instance }} is not running."
          runbook: docs/how-to/troubleshoot.md#atollprocessdown

      - alert: AtollProcessCrashing
        expr: increase(atoll_role_deaths_total[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "Process {{ $labels.name }} on {{ $labels.instance }} keeps crashing."
          runbook: docs/how-to/troubleshoot.md#atollprocesscrashing

      - alert: AtollMasterKeyAtRisk
        expr: atoll_master_key_at_risk > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "After a restart, {{ $labels.instance }} may be unable to decrypt its data."
          runbook: docs/how-to/troubleshoot.md#atollmasterkeyatrisk

      - alert: AtollCertificateExpiring
        expr: atoll_certificate_expiring == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.certificate }} on {{ $labels.instance }} expires soon, or has expired."
          runbook: docs/how-to/troubleshoot.md#atollcertificateexpiring

      - alert: AtollKeeperPaused
        expr: max by (job, instance) (atoll_keeper_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Background work on {{ $labels.instance }} is paused."
          runbook: docs/how-to/troubleshoot.md#atollkeeperpaused

      - alert: AtollAuditOverdue
        expr: atoll_device_audit_overdue == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The audit of device {{ $labels.device }} on {{ $labels.instance }} is overdue."
          runbook: docs/how-to/troubleshoot.md#atollauditoverdue

      - alert: AtollRepairHeld
        expr: atoll_repair_held == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Automatic repair is held back by the guard {{ $labels.guard }}."
          runbook: docs/how-to/troubleshoot.md#atollrepairheld

      - alert: AtollRingChangeStuck
        expr: atoll_rings_changing == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "A ring change on {{ $labels.instance }} has not finished."
          runbook: docs/how-to/troubleshoot.md#atollringchangestuck

      - alert: AtollStoreErrors
        expr: >-
          sum by (job, instance) (rate(atoll_requests_total{status=~"5.."}[5m]))
          / sum by (job, instance) (rate(atoll_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store on {{ $labels.instance }} fails over 5% of requests."
          runbook: docs/how-to/troubleshoot.md#atollstoreerrors

      - alert: AtollServiceErrors
        expr: >-
          sum by (job, instance, service) (rate(atoll_control_requests_total{status=~"5.."}[5m]))
          / sum by (job, instance, service) (rate(atoll_control_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} fails over 5% of requests."
          runbook: docs/how-to/troubleshoot.md#atollserviceerrors

      - alert: AtollAgentDown
        expr: atoll_agents_down > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "An agent of service {{ $labels.service }} is down."
          runbook: docs/how-to/troubleshoot.md#atollagentdown

      - alert: AtollNoStandby
        expr: atoll_control_standby_missing > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No standby can take over the services."
          runbook: docs/how-to/troubleshoot.md#atollnostandby

      - alert: AtollServicesDown
        expr: atoll_control_unreachable > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds no node that runs the services."
          runbook: docs/how-to/troubleshoot.md#atollservicesdown

      - alert: AtollDutyFailing
        expr: atoll_control_duty_failures > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Duty {{ $labels.duty }} on {{ $labels.instance }} keeps failing."
          runbook: docs/how-to/troubleshoot.md#atolldutyfailing

      - alert: AtollSagaStuck
        expr: atoll_sagas{service="shared"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "An interrupted operation on {{ $labels.instance }} cannot finish."
          runbook: docs/how-to/troubleshoot.md#atollsagastuck

      - alert: AtollBackupFailed
        expr: atoll_volume_backup_rehearsals_failed > 0 or atoll_service_backups_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A volume backup has failed, or cannot be restored."
          runbook: docs/how-to/troubleshoot.md#atollbackupfailed

      - alert: AtollReplicationLate
        expr: max by (job, kind) (atoll_replication_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replication to another site ({{ $labels.kind }}) is over 5 minutes behind."
          runbook: docs/how-to/troubleshoot.md#atollreplicationlate

      - alert: AtollOffsiteBackupMissing
        expr: max by (job, state) (atoll_offsite_schedules{state=~"late|failed"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Off-site backups of volumes are in the state {{ $labels.state }}."
          runbook: docs/how-to/troubleshoot.md#atolloffsitebackupmissing

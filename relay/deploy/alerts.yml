# Prometheus alert rules for relays that are scraped under the job name `driftwood`. See docs/relay/monitoring.md.
groups:
  - name: driftwood
    rules:
      - alert: DriftwoodRelayDown
        expr: up{job="driftwood"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The relay does not answer"
          description: "Read its log. If it runs, check that Prometheus sends an admin token."

      - alert: DriftwoodDiskLow
        expr: driftwood_disk_free_bytes < 256 * 2^20 or driftwood_disk_free_bytes / driftwood_disk_size_bytes < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk has less than 10 % or 256 MiB free"
          description: "Add space. Attachments are refused below 128 MiB free, and edits below 64 MiB."

      - alert: DriftwoodDiskFull
        expr: driftwood_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk is full, and edits are refused"
          description: "Add space, or purge documents. A discard frees attachments only after a day or two. Clients keep their edits meanwhile."

      - alert: DriftwoodDatabaseDown
        expr: driftwood_database_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The relay cannot write to its database"
          description: "The relay's log names the cause. It recovers without a restart."

      - alert: DriftwoodAttachmentsFailing
        expr: rate(driftwood_attachment_errors_total{code="UNAVAILABLE"}[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Attachment requests keep failing"
          description: "The relay's log names the cause. Check the bucket and its credentials."

      - alert: DriftwoodReplicationBehind
        expr: driftwood_gossip_lag_seconds > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Changes do not reach another relay"
          description: "Run `driftwood-relay doctor`, which checks each peer."

      - alert: DriftwoodBackupOld
        expr: driftwood_backup_age_seconds > 26 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last complete backup is more than a day old"
          description: "Check the job that runs `driftwood-relay backup`."

      - alert: DriftwoodBackupMissing
        expr: driftwood_documents > 0 unless driftwood_backup_age_seconds unless driftwood_database_up
        for: 26h
        labels:
          severity: warning
        annotations:
          summary: "The data folder has no backup"
          description: "Run `driftwood-relay backup` every day."

      - alert: DriftwoodHistoryStopped
        expr: driftwood_histories_stopped > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A version history gets no new versions"
          description: "Run `driftwood-relay doctor`, which names the document and the cause."

      - alert: DriftwoodHistoryDeleted
        expr: driftwood_histories_deleted > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A version history was deleted, because an erasure could not be applied to it"
          description: "Run `driftwood-relay doctor`, which names the document and the cause. A restart ends this alert."

      - alert: DriftwoodDocumentSetAside
        expr: driftwood_documents_set_aside > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A document gets no checkpoints, and keeps erased content"
          description: "Run `driftwood-relay doctor`, which names the document, and raise --memory."

      - alert: DriftwoodDocumentNearLimit
        expr: driftwood_documents_near_limit > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A document has reached 75 % of its {{ $labels.kind }} limit"
          description: "Run `driftwood-relay doctor`, which names the document."

      - alert: DriftwoodExpiryHeld
        expr: driftwood_expiry_held == 1
        for: 24h
        labels:
          severity: warning
        annotations:
          summary: "A pause or an unheard peer has delayed expiry for a day"
          description: "Run `driftwood-relay inspect`, which names the reason."

      - alert: DriftwoodClockDoubted
        expr: driftwood_clock_doubt_seconds > 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The system clock is more than a day away from the date that the relay trusts"
          description: "Check the system clock. Within two days the relay accepts it, and thins histories by it. A long downtime also causes this alert."

package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of off-site backups.
var (
	BackupFailed = declare(Data, Problem{
		Code:     "backup-failed",
		Severity: api.SeverityWarning,
		Headline: "The last off-site backup has failed",
		Meaning:  "Or it lacks a volume or an image, has an outdated copy, or could not remove old backups.",
		Cure:     "minictl backup now",
		Remedy:   "Remove the cause that is named. A scheduled backup is retried by itself.",
		One:      "backup failed",
	})
	BackupLate = declare(Data, Problem{
		Code:     "backup-late",
		Severity: api.SeverityWarning,
		Headline: "The off-site backup is late",
		Meaning:  "None has finished for one and a half intervals and ten minutes.",
		Cure:     "minictl backup now",
		Remedy:   "If backups take longer than their interval, raise it with `minictl backup update --every`.",
		One:      "backup late",
	})
	BackupHostGone = declare(Data, Problem{
		Code:     "backup-host-gone",
		Severity: api.SeverityWarning,
		Headline: "The host of the backups' directory is gone",
		Meaning:  "The repository is a directory of a host that was removed, or is no longer a manager. No backup can be taken.",
		Cure:     "minictl backup init REPOSITORY --password-file FILE",
		Remedy:   "Name the same directory on a manager that has it, or choose a new repository.",
		One:      "no backups",
	})
	BackupLacksPath = declare(Data, Problem{
		Code:     "backup-lacks-path",
		Severity: api.SeverityWarning,
		Headline: "The off-site backups lack the bind mount {mount}",
		Meaning:  "A service writes to a single file, through a symbolic link, or around the directory of a volume. `backup now` exits with 1.",
		Remedy: "Mount the directory that has the data, add `:ro`, or write `x-copies: false` to leave it out. " +
			"Without `minictl deploy`, list the mount's target in the service's label `" + api.LabelBackupExclude + "`.",
		One:  "1 mount not backed up",
		Many: "%d mounts not backed up",
	})
	BackupDamaged = declare(Data, Problem{
		Code:     "backup-damaged",
		Severity: api.SeverityWarning,
		Headline: "The off-site backups are damaged",
		Meaning:  "Reading them back has found errors. Later backups may share the damaged data.",
		Cure:     "minictl backup check",
		Remedy:   "Set up a new repository with `minictl backup init`, or repair this one with restic and check all of it.",
		One:      "backups damaged",
	})
	BackupUnchecked = declare(Data, Problem{
		Code:     "backup-unchecked",
		Severity: api.SeverityWarning,
		Headline: "The off-site backups cannot be read back",
		Cure:     "minictl backup check",
		Remedy:   "Remove the cause that is named.",
	})
	Rehearsal = declare(Data, Problem{
		Code:     "rehearsal",
		Severity: api.SeverityWarning,
		Headline: "This cluster is a rehearsal of a restore",
		Meaning:  api.RehearsalLimits + " Without `--allow-outside`, its containers cannot connect to other machines.",
		Remedy:   "To make it the real one, remove its services, and run `minictl backup restore` without `--rehearsal`.",
		One:      "only a rehearsal",
	})
	RestoreUnfinished = declare(Data, Problem{
		Code:     "restore-unfinished",
		Severity: api.SeverityWarning,
		Headline: "A restore from an off-site backup has not finished",
		Meaning:  "No backup is taken until it has.",
		Cure:     "minictl backup restore",
		Remedy:   "If it was interrupted, repeat it. To give it up, run `minictl backup disable` and set the backups up again.",
		One:      "restore unfinished",
	})
)

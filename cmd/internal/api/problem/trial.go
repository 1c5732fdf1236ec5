package problem

import "github.com/minictl/minictl/cmd/internal/api"

// The causes for which doctor's trial container does not start.
var (
	UserNamespace = declare(Hosts, Problem{
		Code:     "user-namespace",
		Severity: api.SeverityError,
		Headline: "No container can start on {host}: its daemon runs in a user namespace",
		Remedy:   "Unprivileged LXC containers and rootless daemons are not supported. Use a virtual machine or a physical one.",
	})

	NoExec = declare(Hosts, Problem{
		Code:     "noexec",
		Severity: api.SeverityError,
		Headline: "No container can start on {host}: the daemon's directory is mounted noexec",
		Remedy:   "Remove the mount option noexec from its file system, or set `data-root` to a directory on another.",
	})

	RuntimeMissing = declare(Hosts, Problem{
		Code:     "runtime-missing",
		Severity: api.SeverityError,
		Headline: "No container can start on {host}: neither runc nor crun is installed",
		Remedy:   "Install one of them. The daemon needs no restart.",
	})

	RuntimeBroken = declare(Hosts, Problem{
		Code:     "runtime-broken",
		Severity: api.SeverityError,
		Headline: "No container can start on {host}: its OCI runtime does not work",
		Meaning:  "runc or crun does not even print its version.",
		Remedy:   "Reinstall that program. The daemon needs no restart.",
	})

	TrialFailed = declare(Hosts, Problem{
		Code:     "trial-failed",
		Severity: api.SeverityError,
		Headline: "A trial container did not start on {host}",
		Meaning:  "Doctor prints the error.",
		Remedy:   "Check the defaults for containers in that host's daemon.json, and read `journalctl -u minictl` there.",
	})
)

// IsTrialFailure reports whether a finding says that containers do not start on a host.
func IsTrialFailure(f api.Finding) bool {
	return IsAny(f, UserNamespace, NoExec, RuntimeMissing, RuntimeBroken, TrialFailed)
}

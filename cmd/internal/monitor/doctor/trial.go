package doctor

import (
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// Trial is the outcome of a host's trial container, with the facts that may explain a failure.
type Trial struct {
	Error string `json:"error,omitempty"` // empty if the container ran; the other fields are then unset

	UserNamespace bool   `json:"userNamespace,omitempty"` // the daemon runs in one
	NoExec        bool   `json:"noExec,omitempty"`        // the data root is mounted so
	NoRuntime     bool   `json:"noRuntime,omitempty"`
	Install       string `json:"install,omitempty"`       // the command that installs an OCI runtime
	BrokenRuntime string `json:"brokenRuntime,omitempty"` // the path of one that does not print its version
}

// FromWorker returns what counts of a worker's trial. No command of the worker's is passed on.
func (t Trial) FromWorker() Trial {
	return Trial{
		Error: untrusted.Quote(t.Error), UserNamespace: t.UserNamespace, NoExec: t.NoExec, NoRuntime: t.NoRuntime,
		BrokenRuntime: untrusted.Quote(t.BrokenRuntime),
	}
}

// Findings returns the cause of a failed trial. A user namespace comes first, because no other cure would help there.
func (t Trial) Findings(host string) []api.Finding {
	f := api.Finding{Hosts: []string{host}, On: host}
	cause := problem.TrialFailed
	switch {
	case t.Error == "":
		return nil
	case t.UserNamespace:
		cause = problem.UserNamespace
	case t.NoExec:
		cause = problem.NoExec
	case t.NoRuntime:
		cause = problem.RuntimeMissing
		f.Cure = t.Install
	case t.BrokenRuntime != "":
		cause = problem.RuntimeBroken
		f.Cause = fmt.Sprintf("No container can start on %s: %s does not work, not even with --version.", host, t.BrokenRuntime)
	default:
		f.Cause = fmt.Sprintf("A trial container did not start on %s: %s.", host, strings.TrimSuffix(untrusted.Flat(t.Error), "."))
	}

	if f.Cure == "" {
		f.Advice = cause.Remedy
	}
	return []api.Finding{cause.New(host, f)}
}

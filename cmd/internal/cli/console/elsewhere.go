package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// refusalNote holds the detail of the latest refusal.
type refusalNote = atomic.Pointer[apierror.Detail]

// refusalKey is the context key for the refusalNote of requests that run beside others.
type refusalKey struct{}

// refusalNoteFor returns where the refusals of a context's requests are noted.
func (c *Console) refusalNoteFor(ctx context.Context) *refusalNote {
	own, _ := ctx.Value(refusalKey{}).(*refusalNote)
	return cmp.Or(own, c.lastRefusal)
}

// noteRefusal remembers the detail of a daemon's latest 404, 409 or refusal with a code. The errors of docker's client have no headers.
func (c *Console) noteRefusal(r *http.Response) {
	if r.StatusCode == http.StatusNotFound || r.StatusCode == http.StatusConflict || r.Header.Get(api.CodeHeader) != "" {
		detail := &apierror.Detail{Code: api.Code(r.Header.Get(api.CodeHeader)), Hosts: r.Header.Values(api.ElsewhereHeader)}
		c.refusalNoteFor(r.Request.Context()).Store(detail)
	}
}

// IsMissingContainer reports whether the latest request of ctx has failed with err because the host lacks the container that it named.
func (c *Console) IsMissingContainer(ctx context.Context, err error) bool {
	noted := c.refusalNoteFor(ctx).Load()
	return errdefs.IsNotFound(err) && noted != nil && noted.Code == api.CodeNoSuchContainer
}

// IsNetworkInUse reports whether the latest request has failed with err because a container is on the network that it was to remove.
func (c *Console) IsNetworkInUse(err error) bool {
	noted := c.lastRefusal.Swap(nil)
	return errdefs.IsPermissionDenied(err) && noted != nil && noted.Code == api.CodeNetworkInUse
}

// elsewhere returns the command to type if an error is about a container or a volume on another host, or "". It leaves out the
// arguments in others, because the containers of those names on that host are not meant.
func (c *Console) elsewhere(err error, others []string) string {
	hosts := apierror.DetailOf(err).Hosts // as in the errors of minictl's own routes
	if noted := c.lastRefusal.Swap(nil); len(hosts) == 0 && noted != nil {
		hosts = noted.Hosts
	}
	if len(hosts) == 0 || !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) {
		return ""
	}
	if len(c.Args) == 0 || c.Daemon.Node != "" { // a worker must not suggest commands for other hosts
		return ""
	}

	args := slices.Clone(c.Args)
	for _, name := range others {
		for i, arg := range slices.Backward(args) { // an option in front may have the same value
			if arg == name {
				args = slices.Delete(args, i, i+1)
				break
			}
		}
	}

	var commands []string
	for _, node := range hosts {
		commands = append(commands, "`"+shellword.Join(slices.Concat([]string{"minictl", "--node", node}, args))+"`")
	}
	return ": run " + strings.Join(commands, " or ")
}

// hintTimeout bounds the requests that only make a hint.
const hintTimeout = 2 * time.Second

// PartialNote returns the line that tells a person that a list has only this host's part, or "". more counts the things that other
// hosts have, and command shows them.
func (c *Console) PartialNote(ctx context.Context, cl *client.Client, things, command string, more Counter) string {
	if !c.Err.IsTerminal() || c.Daemon.Node != "" {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()

	n := more(ctx, cl)
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("Only this host's %s are shown. Other hosts have %d more: %s\n", things, n, command)
}

// Counter counts what other hosts have.
type Counter func(context.Context, *client.Client) int

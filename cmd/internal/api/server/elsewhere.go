package server

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/containerd/errdefs"
)

// noSuchContainer matches docker's not-found error. Clients match on its prefix, so a hint may be appended.
var noSuchContainer = regexp.MustCompile(`^No such container: (\S+)$`)

// elsewhereWait limits the lookup, because some clients routinely ask for containers that do not exist.
const elsewhereWait = time.Second

// elsewhere returns a hint naming the other hosts that have the container that err did not find. Names resolve
// cluster-wide, but container commands work on one host. minictl's client reads the hint, and adds the command to type.
func (s *server) elsewhere(err error) string {
	if s.Overview == nil || !errdefs.IsNotFound(err) {
		return ""
	}
	found := noSuchContainer.FindStringSubmatch(message(err))
	if found == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), elsewhereWait)
	defer cancel()
	hosts := s.Overview.Elsewhere(ctx, found[1])
	if len(hosts) == 0 {
		return ""
	}
	return " (it is on " + strings.Join(hosts, " and ") + ")"
}

package daemon

import (
	"slices"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/edge/records"
	"github.com/minictl/minictl/cmd/internal/monitor/alert"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/stack"
	"github.com/minictl/minictl/cmd/internal/transfer/backup"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
)

// storedKinds lists what the daemon keeps in the cluster's store, beyond kinds.Base. Both may be nil; see control.Kinds.
func storedKinds(services *control.Control, stacks *stack.Stacks) kinds.Table {
	return slices.Concat(
		control.Kinds(services),
		snapshot.Kinds(),
		stack.Kinds(stacks),
		certs.Kinds(),
		records.Kinds(),
		alert.Kinds(),
		backup.Kinds(),
	)
}

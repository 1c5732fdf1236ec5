package catalog

import (
	"maps"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver"
)

// LabelWorkers, if false, closes an overlay to the containers that workers start by themselves. Tasks may still use it there.
const LabelWorkers = api.LabelWorkers

// ClosedToWorkers reports whether the network takes no containers of workers but tasks.
func (n *Network) ClosedToWorkers() bool { return api.ClosedToWorkers(n.Driver, n.Labels) }

// CloseIfDeployed closes a stack's new overlay to workers, unless its labels say otherwise.
func (n *Network) CloseIfDeployed() {
	if _, isGiven := n.Labels[LabelWorkers]; !isGiven && n.Labels[api.LabelStack] != "" && n.Driver == netdriver.TypeOverlay {
		n.Labels = maps.Clone(n.Labels) // the map is the request's
		n.Labels[LabelWorkers] = "false"
	}
}

// CheckWorkers refuses a value of LabelWorkers that would leave the network open although the user may have meant to close it.
func (n *Network) CheckWorkers() error {
	text, said := n.Labels[LabelWorkers]
	open, err := strconv.ParseBool(text)

	switch {
	case said && err != nil:
		return apierror.Invalid("invalid label %s=%s: it must be true or false", LabelWorkers, text)
	case said && !open && n.Driver != netdriver.TypeOverlay:
		return apierror.Invalid("only overlay networks can be closed to workers, and %s has the driver %s: leave out the label %s",
			n.Name, n.Driver, LabelWorkers)
	}
	return nil
}

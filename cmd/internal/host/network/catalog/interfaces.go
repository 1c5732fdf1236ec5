package catalog

import (
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver"
)

// HasOneInterface reports whether the network's containers get no interface on the gateway bridge.
func (n *Network) HasOneInterface() bool { return api.HasOneInterface(n.Driver, n.Labels) }

// CheckOneInterface refuses a value of api.LabelOneInterface that would have no effect.
func (n *Network) CheckOneInterface() error {
	text, given := n.Labels[api.LabelOneInterface]
	on, err := strconv.ParseBool(text)

	switch {
	case given && err != nil:
		return apierror.Invalid("invalid label %s=%s: it must be true or false", api.LabelOneInterface, text)
	case on && n.Driver != netdriver.TypeOverlay:
		return apierror.Invalid("only overlay networks have the setting one-interface, and %s has the driver %s: add -d overlay, or leave it out",
			n.Name, n.Driver)
	}
	return nil
}

package overlay

import (
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/nl"
)

// clearFastPath detaches the classifier with which protocol 3 led frames past the bridge. Nothing keeps its table of
// ports right any more, so it must go before the network first changes.
func (nw *network) clearFastPath(c *nl.Conn) error {
	if nw.cleared {
		return nil
	}

	err := c.EachLink(func(l nl.Link) error {
		if err := c.RemoveFilter(l.Index, nl.FastPathFilter); !errdefs.IsNotFound(err) {
			return err
		}
		return nil
	})
	nw.cleared = err == nil

	return err
}

package encryption

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
)

// PlainText says between which addresses containers' packets may travel while a cluster is not encrypted.
type PlainText string

const (
	// PlainUntilSwitch keeps the existing paths, even public ones, and admits no new public address. An upgrade leaves a cluster
	// so while its switch to encryption waits.
	PlainUntilSwitch PlainText = ""
	// PlainPrivate has every host drop the packets to and from public addresses. See Keys.PrivateOnly.
	PlainPrivate PlainText = "private"
	// PlainAnywhere is the operator's explicit choice.
	PlainAnywhere PlainText = "anywhere"
)

// Initial returns the settings of a new cluster. encrypt is the operator's choice, or nil to go by the first host's address.
func Initial(first node.Node, encrypt *bool) Settings {
	switch {
	case encrypt != nil && !*encrypt:
		return Settings{Plain: PlainAnywhere}
	case encrypt != nil || first.HasPublicDataPath():
		return Settings{Phase: On}
	}
	return Settings{Plain: PlainPrivate}
}

// Start puts the Initial settings into the state of a cluster's first host, which thus follows them from its first packet.
func (set Settings) Start(st *statedir.State) {
	st.PrivateOnly = set.Plain == PlainPrivate
	if set.Phase == On {
		st.TunnelKey, st.Self.Tunnel.TunnelKey = newKey(st.Self.ID, 0)
		st.Self.Tunnel.Encrypted = true
	}
}

// exposedHost returns the host whose public address would newly carry plain text: n itself, or a member that n would send to.
// nodes are the members, with n's present record if it has one.
func (set Settings) exposedHost(n node.Node, nodes map[node.ID]node.Node) (exposed node.Node, found bool) {
	present, isMember := nodes[n.ID]
	isSettled := set.given(nodes).Phase == On || set.Phase == Off && set.Plain == PlainAnywhere
	// A member that is public already must be able to move and to return, because the switch to encryption waits for it.
	if isSettled || n.Witness || n.Tunnel.Encrypted || present.HasPublicDataPath() {
		return node.Node{}, false
	}
	if n.HasPublicDataPath() {
		return n, true
	}

	members := hosts(nodes)
	i := slices.IndexFunc(members, node.Node.HasPublicDataPath)
	if isMember || set.Plain != PlainUntilSwitch || i < 0 {
		return node.Node{}, false
	}
	return members[i], true
}

// checkPlain returns an error with the cure if there is an exposedHost.
func (set Settings) checkPlain(n node.Node, nodes map[node.ID]node.Node) error {
	exposed, found := set.exposedHost(n, nodes)
	if !found {
		return nil
	}

	cure := "Open UDP port %d between the hosts, run this on a manager, and try again:\n    minictl cluster update --encrypt\n"
	if set.Phase == Preparing {
		cure = "The switch to encryption is under way, and needs UDP port %d. Try again after it. To see what it waits for:\n" +
			"    minictl cluster status\n"
	}
	return errExposed(exposed, cure+"To allow plain text instead:\n    minictl cluster update --encrypt=false")
}

// errExposed refuses plain text at a host's address. cure is a format for the tunnel's port.
func errExposed(exposed node.Node, cure string) error {
	return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(
		"the cluster is not encrypted, so containers' traffic would cross the internet in plain text to %s at %s.\n"+cure,
		exposed.Name, exposed.DataPath, exposed.TunnelAddr().Port()))
}

// Restored returns a backup's settings for the manager that restores it, whose new record is self. encrypt is the operator's
// choice, or nil. nodes are the backup's.
func (set Settings) Restored(self node.Node, nodes map[node.ID]node.Node, encrypt *bool) (Settings, error) {
	if encrypt == nil {
		if exposed, found := set.exposedHost(self, nodes); found {
			return set, errExposed(exposed, "Add --encrypt, and open UDP port %d between the hosts. To allow plain text instead, add --encrypt=false")
		}
		return set, nil
	}

	set, err := set.with(Change{Encrypt: encrypt}, nodes)
	if *encrypt {
		set.Phase = On // a switch would wait for the hosts that were lost; the others follow as they rejoin
	}
	return set, err
}

// CheckMove returns an error if a member's new addresses would bring plain text to a public one. It needs no leader, because
// a move may be the way back to one.
func CheckMove(ctx context.Context, s store.Store, moved node.Node, nodes map[node.ID]node.Node) error {
	set, _, _, err := read(ctx, s, store.ReadLocal)
	if err != nil {
		return err
	}
	return set.checkPlain(moved, nodes)
}

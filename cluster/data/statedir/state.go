package statedir

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// Version is the format version of a new cluster.json. Version 1 has the same fields, and a file keeps its version, so that an upgrade
// can go back.
const Version = 2

// State is the content of cluster.json: the data that a host needs before it can contact other members. An epoch is a
// generation of the store; each takeover (`cluster recover`) starts a new one. The other hosts then rejoin: they drop
// their replica, the local copy of the store, for that of the new epoch. A worker's copy is a feed, the filtered part
// of the store that managers stream to it.
type State struct {
	Version     int         `json:"version"`
	Cluster     string      `json:"cluster"` // UUID
	Epoch       string      `json:"epoch"`
	Past        []string    `json:"past,omitempty"`       // epochs before this one, see fence.Fence
	Clustered   bool        `json:"clustered"`            // false until the host creates or joins a cluster
	Store       string      `json:"store,omitempty"`      // address of the external store; empty: raft
	Feed        bool        `json:"feed,omitempty"`       // the store is a worker's feed; follows Self.Role
	Reset       bool        `json:"reset,omitempty"`      // a reset is in progress; Load completes it
	Leaving     bool        `json:"leaving,omitempty"`    // a Leave is in progress and may have been announced
	Recovering  bool        `json:"recovering,omitempty"` // a takeover is in progress: make this replica the only voter
	Rejoining   bool        `json:"rejoining,omitempty"`  // a rejoin is in progress: drop the replica
	Unrecorded  bool        `json:"unnoted,omitempty"`    // this host's takeover is not in the store yet
	TakenOver   []PastEpoch `json:"taken,omitempty"`      // epochs ended by this host's takeovers, until recorded
	Abandoned   []PastEpoch `json:"given,omitempty"`      // epochs left by rejoining, until recorded
	Authority   uint64      `json:"authority,omitempty"`  // CA generation of the saved credentials; see trust.Roots
	Incarnation uint64      `json:"incarnation"`          // versions this host's endpoint records; grows each start
	Self        node.Node   `json:"self,omitzero"`
	// Interfaces maps Self's addresses to the interfaces that last had them.
	Interfaces map[netip.Addr]string `json:"interfaces,omitempty"`
	Keys       [][]byte              `json:"keys,omitempty"`  // gossip keys, needed before the store is available
	Nodes      []node.Node           `json:"nodes,omitempty"` // known members, including this host

	// NodesRev is the revision at which Nodes was read. An older table is ignored, or replaying the log would give a demoted
	// node its rights back for a moment.
	NodesRev store.Revision `json:"nodesRev,omitempty"`

	// Standing says whether this machine is the member Self, or may be a clone started from a copy of its disk.
	Standing machine.Standing `json:"standing,omitempty"`

	TunnelKey []byte `json:"tunnelKey,omitempty"` // the private half of the WireGuard key in Self.Tunnel
	PathMTU   int    `json:"pathMTU,omitempty"`   // a copy of encryption.Settings.MTU

	PrivateOnly bool `json:"privateOnly,omitempty"` // encryption.Settings.Plain is PlainPrivate
}

func freshState() State {
	return State{Version: Version, Cluster: newUUID(), Epoch: "1." + randomHex(4)}
}

func decodeState(b []byte) (State, error) {
	var st State
	if err := json.Unmarshal(b, &st); err != nil {
		return State{}, fmt.Errorf("decode cluster state: %w: %w", err, errdefs.ErrDataLoss)
	}
	if st.Version < 1 || st.Version > Version {
		return State{}, fmt.Errorf("decode cluster state: version %d, this minictl knows up to %d: %w",
			st.Version, Version, errdefs.ErrFailedPrecondition)
	}
	return st, nil
}

// newUUID makes a random UUID (RFC 9562, version 4).
func newUUID() string {
	var b [16]byte
	rand.Read(b[:]) // documented never to fail
	const versionMask, version4 = 0xf0, 0x40
	const variantMask, variantRFC = 0xc0, 0x80
	b[6] = b[6]&^versionMask | version4
	b[8] = b[8]&^variantMask | variantRFC
	s := hex.EncodeToString(b[:])
	return strings.Join([]string{s[:8], s[8:12], s[12:16], s[16:20], s[20:]}, "-")
}

func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// NextIncarnation returns an incarnation above last. It uses the clock so that the number grows even if cluster.json
// was lost. If the clock was set back as well, records.Table.Supersede corrects it.
func NextIncarnation(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(now.UnixMilli(), 0)))
}

package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/store"
)

const stateVersion = 1

// state is the content of cluster.json: what a host must know before it can contact other members.
type state struct {
	Version     int        `json:"version"`
	Cluster     string     `json:"cluster"` // UUID
	Epoch       string     `json:"epoch"`
	Past        []string   `json:"past,omitempty"` // epochs before this one, see transport.Fence
	Clustered   bool       `json:"clustered"`
	Store       string     `json:"store,omitempty"`      // address of the external store; empty: raft
	Reset       bool       `json:"reset,omitempty"`      // a reset is in progress; Load completes it
	Leaving     bool       `json:"leaving,omitempty"`    // a Leave is in progress and may have been announced
	Recovering  bool       `json:"recovering,omitempty"` // a takeover is in progress: make this replica the only voter
	Rejoining   bool       `json:"rejoining,omitempty"`  // a rejoin is in progress: drop the replica
	Unnoted     bool       `json:"unnoted,omitempty"`    // this host's takeover is not in the store yet
	Taken       []sideLeft `json:"taken,omitempty"`      // epochs ended by this host's takeovers, until recorded
	Given       []sideLeft `json:"given,omitempty"`      // epochs left by rejoining, until recorded
	Authority   uint64     `json:"authority,omitempty"`  // CA generation of the saved credentials; see trust.Roots
	Incarnation uint64     `json:"incarnation"`          // of this host's records; grows with every start
	Self        Node       `json:"self,omitzero"`
	// Interfaces maps Self's addresses to the interfaces that last had them.
	Interfaces map[netip.Addr]string `json:"interfaces,omitempty"`
	Keys       [][]byte              `json:"keys,omitempty"`  // gossip keys, needed before the store is available
	Nodes      []Node                `json:"nodes,omitempty"` // known members, including this host
}

// sideLeft is an epoch that a host has left, and the last revision it applied in it.
type sideLeft struct {
	Epoch   string         `json:"epoch"`
	Decided store.Revision `json:"decided"`
}

func freshState() state {
	return state{Version: stateVersion, Cluster: newUUID(), Epoch: "1." + randomHex(4)}
}

// newUUID makes a random UUID (RFC 9562, version 4).
func newUUID() string {
	var b [16]byte
	rand.Read(b[:]) // documented never to fail
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	s := hex.EncodeToString(b[:])
	return strings.Join([]string{s[:8], s[8:12], s[12:16], s[16:20], s[20:]}, "-")
}

func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// files are the paths below Config.Dir.
type files struct{ dir string }

func (f files) state() string    { return filepath.Join(f.dir, "cluster.json") }
func (f files) records() string  { return filepath.Join(f.dir, "records.json") }
func (f files) others() string   { return filepath.Join(f.dir, "others.json") }
func (f files) identity() string { return filepath.Join(f.dir, "identity") }
func (f files) raft() string     { return filepath.Join(f.dir, "raft") }
func (f files) external() string { return filepath.Join(f.dir, "store.json") }
func (f files) sealing() string  { return filepath.Join(f.dir, "sealing.json") }

// load reads cluster.json. Without that file it returns the state of a new cluster of one.
func (f files) load() (state, error) {
	b, err := os.ReadFile(f.state())
	if errors.Is(err, fs.ErrNotExist) {
		return freshState(), nil
	}
	if err != nil {
		return state{}, fmt.Errorf("read cluster state: %w", err)
	}

	st, err := decodeState(b)
	if err != nil {
		return state{}, fmt.Errorf("read %s: %w", f.state(), err)
	}
	if st.Reset {
		return f.reset()
	}
	return st, nil
}

func decodeState(b []byte) (state, error) {
	var st state
	if err := json.Unmarshal(b, &st); err != nil {
		return state{}, fmt.Errorf("decode cluster state: %w: %w", err, errdefs.ErrDataLoss)
	}
	if st.Version != stateVersion {
		return state{}, fmt.Errorf("decode cluster state: version %d, this minictl knows %d: %w", st.Version, stateVersion, errdefs.ErrFailedPrecondition)
	}
	return st, nil
}

// save replaces cluster.json atomically and durably.
func (f files) save(st state) error {
	b, err := json.MarshalIndent(st, "", "\t")
	if err != nil {
		return fmt.Errorf("encode cluster state: %w", err)
	}
	return identity.WriteFile(f.state(), b)
}

// reset deletes all state and returns that of a new cluster of one.
func (f files) reset() (state, error) {
	if err := f.save(state{Version: stateVersion, Reset: true}); err != nil {
		return state{}, err
	}
	if err := errors.Join(os.RemoveAll(f.raft()), removeFile(f.external()), identity.Remove(f.identity()), removeFile(f.records()), removeFile(f.others()), removeFile(f.before()), removeFile(f.sealing())); err != nil {
		return state{}, fmt.Errorf("forget the cluster: %w", err)
	}
	st := freshState()
	return st, f.save(st)
}

// removeFile removes a file if it exists.
func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// loadRecords reads the own records of the last run. They are only a bridge until the engine publishes what runs, so
// unreadable ones are none.
func (f files) loadRecords() ([]Record, error) {
	b, err := os.ReadFile(f.records())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read own records: %w", err)
	}
	var rs []Record
	if err := json.Unmarshal(b, &rs); err != nil {
		return nil, fmt.Errorf("read own records: %w", err)
	}
	return rs, nil
}

// saveRecords replaces the own records without waiting for the disk: they are written at every publish, and after a
// power failure no container runs.
func (f files) saveRecords(rs []Record) error {
	b, err := json.Marshal(rs)
	if err != nil {
		return fmt.Errorf("write own records: %w", err)
	}
	tmp := f.records() + ".new"
	if err := os.WriteFile(tmp, b, 0o600); err != nil {
		return fmt.Errorf("write own records: %w", err)
	}
	return os.Rename(tmp, f.records())
}

// nextIncarnation returns an incarnation above last. It uses the clock so that the number grows even if cluster.json
// was lost. If the clock was set back as well, records.Table.Outdo corrects it.
func nextIncarnation(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(now.UnixMilli(), 0)))
}

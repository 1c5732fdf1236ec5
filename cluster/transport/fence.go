package transport

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
)

// Fence identifies a cluster and its epoch. Only hosts that agree on both work together.
type Fence struct {
	Cluster string   `json:"cluster"`        // UUID
	Epoch   string   `json:"epoch"`          // "<counter>.<random>"; concurrent takeovers differ in the random part
	Past    []string `json:"past,omitempty"` // the epochs that Epoch supersedes, oldest first
}

// Relation is how another node's fence compares to this node's.
type Relation int

// The relations.
const (
	Same    Relation = iota
	Foreign          // of another cluster
	Behind           // the other node is in an earlier epoch
	Ahead            // the other node is in a later epoch
	Split            // neither epoch supersedes the other
)

// Compare returns the relation of theirs to f. It ignores the counters, because more takeovers do not make a partition
// authoritative.
func (f Fence) Compare(theirs Fence) Relation {
	switch {
	case f.Cluster != theirs.Cluster:
		return Foreign
	case f.Epoch == theirs.Epoch:
		return Same
	case slices.Contains(f.Past, theirs.Epoch):
		return Behind
	case slices.Contains(theirs.Past, f.Epoch):
		return Ahead
	}
	return Split
}

// Check returns an error for an operator unless theirs has the same cluster and epoch.
func (f Fence) Check(theirs Fence) error {
	switch f.Compare(theirs) {
	case Same:
		return nil
	case Foreign:
		return fmt.Errorf("that node is of another cluster (%s, not %s): %w", theirs.Cluster, f.Cluster, errdefs.ErrPermissionDenied)
	case Behind:
		return fmt.Errorf("that node is from before a takeover of this cluster (epoch %s, now %s) and rejoins automatically: %w",
			theirs.Epoch, f.Epoch, errdefs.ErrPermissionDenied)
	case Ahead:
		return fmt.Errorf("this node is from before a takeover of its cluster (epoch %s, now %s) and rejoins automatically: %w",
			f.Epoch, theirs.Epoch, errdefs.ErrPermissionDenied)
	default:
		return fmt.Errorf("two partitions of this cluster were recovered separately (epochs %s and %s): "+
			"run `minictl cluster rejoin` on the nodes of the partition to abandon: %w",
			f.Epoch, theirs.Epoch, errdefs.ErrPermissionDenied)
	}
}

// hello is the client's first frame.
type hello struct {
	Fence
	Addr netip.AddrPort `json:"addr,omitzero"` // the client's listening address, which may have changed

	Release int    `json:"protocol,omitempty"` // see Config
	Run     string `json:"run,omitempty"`      // see Conn
}

// answer is the server's reply to hello.
type answer struct {
	Refused string         `json:"refused,omitempty"`
	Fence   *Fence         `json:"fence,omitempty"`    // the server's, if it refuses a member
	Addr    netip.AddrPort `json:"addr,omitzero"`      // the server's, sent with Fence
	Release int            `json:"protocol,omitempty"` // see Config
}

// ErrFenced matches a refusal that is only due to the epoch. The refused host is still a member and can rejoin.
var ErrFenced = errors.New("another epoch")

// fenced marks the server's message as ErrFenced.
type fenced struct{ error }

func (fenced) Is(target error) bool { return target == ErrFenced }
func (f fenced) Unwrap() error      { return f.error }

// maxFrame bounds what a frame may claim to hold.
const maxFrame = 4096

// writeFrame sends v as JSON behind its length (2 bytes, network order).
func writeFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("send fence: %w", err)
	}
	if len(b) > maxFrame {
		return fmt.Errorf("send fence: %d bytes: %w", len(b), errdefs.ErrInvalidArgument)
	}
	if _, err := w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...)); err != nil {
		return fmt.Errorf("send fence: %w: %w", err, errdefs.ErrUnavailable)
	}
	return nil
}

func readFrame(r io.Reader, v any) error {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("read fence: %w: %w", err, errdefs.ErrUnavailable)
	}

	n := binary.BigEndian.Uint16(head[:])
	if n > maxFrame {
		return fmt.Errorf("read fence: %d bytes: %w", n, errdefs.ErrInvalidArgument)
	}

	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("read fence: %w: %w", err, errdefs.ErrUnavailable)
	}

	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("read fence: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return nil
}

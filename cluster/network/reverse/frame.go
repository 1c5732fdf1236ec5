package reverse

import (
	"encoding/binary"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// A link is a multiplexed connection that a host behind NAT keeps open to a member, so that it can be reached.

// frame is a message on a link. Its encoding is: kind (1 byte), len(to) (1 byte), len(body) (2 bytes, network order),
// to, body.
type frame struct {
	kind byte    // an unknown one is ignored
	to   node.ID // the destination; a receiver with another ID relays the frame
	body []byte
}

const (
	kindPacket  = 1 // body stands in for a UDP packet
	kindReaches = 2 // body lists the hosts that have links to the sender
	kindOpen    = 3 // begins a stream; the destination answers with one byte
)

// maxBody exceeds gossip's packets, and the list of a thousand hosts.
const maxBody = 32 << 10

func (f frame) encode() []byte {
	b := binary.BigEndian.AppendUint16([]byte{f.kind, byte(len(f.to))}, uint16(len(f.body)))

	return append(append(b, f.to...), f.body...)
}

func readFrame(r io.Reader) (frame, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}

	to, body := int(head[1]), int(binary.BigEndian.Uint16(head[2:]))
	if body > maxBody {
		return frame{}, fmt.Errorf("read a frame of %d bytes: %w", body, errdefs.ErrInvalidArgument)
	}

	b := make([]byte, to+body)
	if _, err := io.ReadFull(r, b); err != nil {
		return frame{}, err
	}
	return frame{kind: head[0], to: node.ID(b[:to]), body: b[to:]}, nil
}

func encodeIDs(ids []node.ID) (b []byte) {
	for _, id := range ids {
		b = append(append(b, id...), ' ')
	}
	return b
}

func decodeIDs(b []byte) (ids []node.ID) {
	for id := range strings.FieldsSeq(string(b)) {
		ids = append(ids, node.ID(id))
	}
	return ids
}

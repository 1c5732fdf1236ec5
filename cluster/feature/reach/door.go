package reach

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/transport"
)

// secret is shared by a joining host and the managers that dial it back. A challenge signed with the secret
// distinguishes that host from any other server at the address.
type secret [16]byte

type nonce [8]byte

// challenge returns a fresh question and its answer. The joining host chooses none of the bytes that a manager sends.
func (s secret) challenge() (question, answer transport.ProbeToken) {
	var n nonce
	rand.Read(n[:])

	return s.sign("question", n), s.sign("answer", n)
}

// answer returns the reply to a packet, if the packet is a challenge signed with the secret.
func (s secret) answer(packet []byte) (reply []byte, ok bool) {
	question, ok := transport.ParseProbe(packet)
	n := nonce(question[:]) // the conversion takes the first 8 bytes
	if want := s.sign("question", n); !ok || !hmac.Equal(question[:], want[:]) {
		return nil, false
	}
	return s.sign("answer", n).Packet(), true
}

// sign returns the nonce, followed by the first 8 bytes of its signature. what is signed too, so that a server that
// echoes a question does not produce the answer.
func (s secret) sign(what string, n nonce) transport.ProbeToken {
	mac := hmac.New(sha256.New, s[:])
	mac.Write(append([]byte(what), n[:]...))

	return transport.ProbeToken(mac.Sum(n[:]))
}

// probeSize is the length of a question and of an answer.
func probeSize() int { return len(transport.ProbeToken{}.Packet()) }

// serveChallenges answers the managers' challenges on the control port, by TCP and UDP, until shut is called.
func serveChallenges(ctx context.Context, w transport.Network, addr netip.AddrPort, s secret) (shut func(), err error) {
	streams, packets, err := w.Listen(ctx, addr)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { s.answerPackets(packets) })
	wg.Go(func() {
		for {
			conn, err := streams.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { s.answerStream(ctx, conn) })
		}
	})

	return func() {
		cancel()
		streams.Close()
		packets.Close()
		wg.Wait()
	}, nil
}

func (s secret) answerPackets(packets net.PacketConn) {
	b := make([]byte, probeSize()+1) // the extra byte keeps a longer packet from being cut to a valid length
	for {
		n, from, err := packets.ReadFrom(b)
		if err != nil {
			return
		}
		if reply, ok := s.answer(b[:n]); ok {
			packets.WriteTo(reply, from)
		}
	}
}

func (s secret) answerStream(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.SetDeadline(time.Now().Add(probeTimeout))

	b := make([]byte, probeSize())
	if _, err := io.ReadFull(conn, b); err != nil {
		return
	}
	if reply, ok := s.answer(b); ok {
		conn.Write(reply)
	}
}

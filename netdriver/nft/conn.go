// Package nft holds the shared code for writing nftables rules: connections, IP families and basic expressions. It has
// no rules of its own.
package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// socketBuffer is the size of the socket buffers in bytes. A whole transaction must fit, and a thousand published ports
// take about 100 kB.
const socketBuffer = 8 << 20

// Conn is a long-lived connection to nftables in one network namespace.
type Conn struct {
	*nftables.Conn
	raw *netlink.Conn // the same socket
}

// Dial connects in the calling thread's network namespace.
func Dial() (*Conn, error) { return dial() }

// DialAt connects in the network namespace at path.
func DialAt(path string) (*Conn, error) {
	ns, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	return dial(nftables.WithNetNSFd(int(ns.Fd())))
}

func dial(opts ...nftables.ConnOption) (*Conn, error) {
	var raw *netlink.Conn
	opts = append(opts, nftables.AsLasting(), nftables.WithSockOptions(func(c *netlink.Conn) error {
		raw = c
		return errors.Join(c.SetWriteBuffer(socketBuffer), c.SetReadBuffer(socketBuffer))
	}))

	c, err := nftables.New(opts...)
	if err != nil {
		return nil, fmt.Errorf("open nftables: %w", err)
	}
	return &Conn{Conn: c, raw: raw}, nil
}

// CloseInBackground closes the connection without waiting. After a deletion, closing blocks for an RCU grace period of
// up to 30 ms.
func (c *Conn) CloseInBackground() { go func() { _ = c.CloseLasting() }() }

// Generation returns a counter that every transaction in the namespace increments.
func (c *Conn) Generation() (uint32, error) {
	const headerLen = 4 // struct nfgenmsg, which precedes the attributes
	got, err := c.raw.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN, Flags: netlink.Request},
		Data:   make([]byte, headerLen),
	})
	if err != nil {
		return 0, fmt.Errorf("ask for the rules' generation: %w", err)
	}
	if len(got) != 1 || len(got[0].Data) < headerLen {
		return 0, fmt.Errorf("read the rules' generation: malformed reply of %d messages", len(got))
	}

	d, err := netlink.NewAttributeDecoder(got[0].Data[headerLen:])
	if err != nil {
		return 0, fmt.Errorf("read the rules' generation: %w", err)
	}

	d.ByteOrder = binary.BigEndian
	var gen uint32
	for d.Next() {
		if d.Type() == unix.NFTA_GEN_ID {
			gen = d.Uint32()
		}
	}
	return gen, d.Err()
}

// Chains returns the chains of a table.
func Chains(c *nftables.Conn, t *nftables.Table) ([]*nftables.Chain, error) {
	all, err := c.ListChainsOfTableFamily(t.Family)
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", err)
	}
	return slices.DeleteFunc(all, func(ch *nftables.Chain) bool { return ch.Table.Name != t.Name }), nil
}

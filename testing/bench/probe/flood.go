package probe

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// flood queries distinct names in a domain without waiting for answers, and returns the rate per second.
func flood(below string, d time.Duration) ([]float64, error) {
	conn, err := net.Dial("udp", "127.0.0.11:53")
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	begin, asked := time.Now(), 0
	for time.Since(begin) < d {
		q, err := new(dns.Msg).SetQuestion(fmt.Sprintf("n%d.%s.", asked, below), dns.TypeA).Pack()
		if err != nil {
			return nil, err
		}
		binary.BigEndian.PutUint16(q, uint16(asked))
		if _, err := conn.Write(q); err != nil {
			return nil, err
		}
		asked++
	}
	return []float64{float64(asked) / time.Since(begin).Seconds()}, nil
}

// begin opens distinct UDP flows to a host without waiting for answers, and returns the rate per second.
func begin(host string, d time.Duration) ([]float64, error) {
	to, err := netip.ParseAddr(host)
	if err != nil {
		return nil, err
	}
	conn, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, err
	}

	began, n := time.Now(), 0
	for time.Since(began) < d {
		if n%ports == 0 && n > 0 { // continue from a new source port
			_ = conn.Close()
			if conn, err = net.ListenUDP("udp", nil); err != nil {
				return nil, err
			}
		}
		// Refusals are expected.
		_, _ = conn.WriteToUDPAddrPort([]byte("?"), netip.AddrPortFrom(to, uint16(firstPort+n%ports)))
		n++
	}
	return []float64{float64(n) / time.Since(began).Seconds()}, conn.Close()
}

// The range of destination ports.
const firstPort, ports = 10_000, 50_000

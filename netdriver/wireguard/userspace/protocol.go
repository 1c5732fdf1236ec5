package userspace

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// This file is a client of https://www.wireguard.com/xplatform. wgctrl's client looks only in /var/run/wireguard, and
// has no timeout for a hung process.

// Device returns the device's configuration and counters, or ErrUnavailable if the process is gone or hung.
func (p Process) Device(ctx context.Context) (*wgtypes.Device, error) {
	lines, err := p.ask(ctx, "get=1\n\n")
	if err != nil {
		return nil, err
	}
	return parse(lines)
}

// Configure changes the device. It ignores ReplacePeers and UpdateOnly.
func (p Process) Configure(ctx context.Context, change wgtypes.Config) error {
	p.Patience = longWait // a longer timeout for this call, because removing a peer waits for its queued packets

	lines, err := p.ask(ctx, "set=1\n"+format(change)+"\n")
	if err == nil {
		_, err = parse(lines)
	}
	return err
}

// ask sends a request to the control socket of the wireguard-go process, and returns the lines of the answer.
func (p Process) ask(ctx context.Context, request string) (lines []string, err error) {
	err = p.atSocket(func(path string) error {
		c, err := new(net.Dialer).DialContext(ctx, "unix", path)
		if err != nil {
			return err
		}
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Close() })()

		if err := c.SetDeadline(time.Now().Add(p.Patience)); err != nil {
			return err
		}
		if _, err := io.WriteString(c, request); err != nil {
			return err
		}

		for answer := bufio.NewReader(c); ; {
			line, err := answer.ReadString('\n')
			if err != nil || line == "\n" {
				return err
			}
			lines = append(lines, strings.TrimSuffix(line, "\n"))
		}
	})

	switch {
	case err == nil:
		return lines, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE): // not the process's fault
		return nil, err
	}
	return nil, fmt.Errorf("%s does not answer: %w: %w", Program, err, errdefs.ErrUnavailable)
}

// format encodes a change as the body of a set request.
func format(change wgtypes.Config) string {
	var b strings.Builder
	if change.PrivateKey != nil {
		fmt.Fprintf(&b, "private_key=%x\n", change.PrivateKey[:])
	}
	if change.ListenPort != nil {
		fmt.Fprintf(&b, "listen_port=%d\n", *change.ListenPort)
	}
	if change.FirewallMark != nil {
		fmt.Fprintf(&b, "fwmark=%d\n", *change.FirewallMark)
	}

	for _, p := range change.Peers {
		fmt.Fprintf(&b, "public_key=%x\n", p.PublicKey[:])
		if p.Remove {
			b.WriteString("remove=true\n")
		}
		if p.PresharedKey != nil {
			fmt.Fprintf(&b, "preshared_key=%x\n", p.PresharedKey[:])
		}
		if p.Endpoint != nil {
			fmt.Fprintf(&b, "endpoint=%s\n", p.Endpoint)
		}
		if p.PersistentKeepaliveInterval != nil {
			fmt.Fprintf(&b, "persistent_keepalive_interval=%d\n", *p.PersistentKeepaliveInterval/time.Second)
		}
		if len(p.AllowedIPs) > 0 {
			// wireguard-go routes to a new peer as soon as it reads an address, but drops the peer's packets until it has
			// started the peer, at the end of the peer's section. So the addresses get a second section.
			fmt.Fprintf(&b, "public_key=%x\n", p.PublicKey[:])
		}
		if p.ReplaceAllowedIPs {
			b.WriteString("replace_allowed_ips=true\n")
		}
		for _, n := range p.AllowedIPs {
			fmt.Fprintf(&b, "allowed_ip=%s\n", &n)
		}
	}
	return b.String()
}

// parse parses a response, which ends with an errno line. The private key is used only to derive the public key.
func parse(lines []string) (*wgtypes.Device, error) {
	d := &wgtypes.Device{Type: wgtypes.Userspace}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		if name == "errno" {
			n, err := strconv.Atoi(value)
			if err != nil {
				break
			}
			if n != 0 {
				return nil, fmt.Errorf("%s refuses: %w", Program, syscall.Errno(max(n, -n))) // wireguard-go negates it
			}
			return d, nil
		}

		if name == "public_key" {
			d.Peers = append(d.Peers, wgtypes.Peer{})
		}
		if !parseField(d, name, value) {
			return nil, fmt.Errorf("%s gives a bad %s", Program, name) // omit the value, which may be a key
		}
	}
	return nil, fmt.Errorf("%s gives half an answer", Program)
}

// parseField sets a field of the device or of its last peer. It skips unknown ones.
func parseField(d *wgtypes.Device, name, value string) (ok bool) {
	p := new(wgtypes.Peer)
	if len(d.Peers) > 0 {
		p = &d.Peers[len(d.Peers)-1]
	}

	n, err := strconv.ParseInt(value, 10, 64) // err matters only for the numeric fields
	switch name {
	case "private_key":
		key, ok := parseKey(value)
		d.PublicKey = key.PublicKey()
		return ok
	case "public_key":
		p.PublicKey, ok = parseKey(value)
		return ok
	case "preshared_key":
		p.PresharedKey, ok = parseKey(value)
		return ok
	case "endpoint":
		endpoint, err := netip.ParseAddrPort(value)
		p.Endpoint = net.UDPAddrFromAddrPort(endpoint)
		return err == nil
	case "allowed_ip":
		_, prefix, err := net.ParseCIDR(value)
		if err == nil {
			p.AllowedIPs = append(p.AllowedIPs, *prefix)
		}
		return err == nil
	case "listen_port":
		d.ListenPort = int(n)
	case "fwmark":
		d.FirewallMark = int(n)
	case "persistent_keepalive_interval":
		p.PersistentKeepaliveInterval = time.Duration(n) * time.Second
	case "rx_bytes":
		p.ReceiveBytes = n
	case "tx_bytes":
		p.TransmitBytes = n
	case "last_handshake_time_sec":
		if n != 0 {
			p.LastHandshakeTime = time.Unix(n, 0)
		}
	case "last_handshake_time_nsec":
		p.LastHandshakeTime = p.LastHandshakeTime.Add(time.Duration(n))
	default:
		return true
	}
	return err == nil
}

func parseKey(text string) (wgtypes.Key, bool) {
	b, errHex := hex.DecodeString(text)
	key, err := wgtypes.NewKey(b)
	return key, errHex == nil && err == nil
}

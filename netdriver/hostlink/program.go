package hostlink

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// Stack offsets of a copy of the frame's start. They are chosen so that IP addresses are aligned.
const (
	stackIP        = -48
	stackFrame     = stackIP - ethernetSize
	stackEtherType = stackIP - 2
)

// Sizes of headers, and offsets in them (RFC 791, RFC 8200).
const (
	ethernetSize                          = 14
	ipv4Size, ipv4Source, ipv4Destination = 20, 12, 16
	ipv6Size, ipv6Source, ipv6Destination = 40, 8, 24
	ipv6NextHeader                        = 6
)

// classifier is a program and the name of its filter, which differs if the program does.
type classifier struct {
	name         string
	instructions asm.Instructions
}

func filterName(parameters ...any) string {
	return fmt.Sprintf("minictl host %08x", crc32.ChecksumIEEE(fmt.Appendln(nil, parameters...)))
}

// toHost returns the classifier for a container's port. It sends the packets from the container's own address to its gateway into the
// veth. The overlay's bridge goes on answering ARP and neighbour discovery for the gateway.
func toHost(veth int, gatewayMAC net.HardwareAddr, peers []firewall.HostPeer) classifier {
	const (
		redirect, ignore              = "redirect", "ignore"
		firstDiscovery, lastDiscovery = 133, 137 // ICMPv6 types (RFC 4861)
	)

	var w bpf.Writer
	w.Add(asm.Mov.Reg(asm.R6, asm.R1))
	for _, p := range peers {
		next := w.NewLabel()
		etherType, size, source, destination := uint16(unix.ETH_P_IP), int32(ipv4Size), int16(ipv4Source), int16(ipv4Destination)
		if p.Address.Is6() { // with the byte after the header, for ICMPv6's type
			etherType, size, source, destination = unix.ETH_P_IPV6, ipv6Size+1, ipv6Source, ipv6Destination
		}

		readFrame(&w, ethernetSize+size, next)
		w.JumpUnlessEqual(stackFrame, gatewayMAC, ignore)
		w.JumpUnlessEqual(stackEtherType, binary.BigEndian.AppendUint16(nil, etherType), next)
		w.JumpUnlessEqual(stackIP+source, p.Address.AsSlice(), next)
		w.JumpUnlessEqual(stackIP+destination, p.Gateway.AsSlice(), next)
		if p.Address.Is6() {
			w.Add(asm.LoadMem(asm.R0, asm.RFP, stackIP+ipv6NextHeader, asm.Byte), asm.JNE.Imm(asm.R0, unix.IPPROTO_ICMPV6, redirect))
			w.Add(asm.LoadMem(asm.R0, asm.RFP, stackIP+ipv6Size, asm.Byte))
			w.Add(asm.JLT.Imm(asm.R0, firstDiscovery, redirect), asm.JLE.Imm(asm.R0, lastDiscovery, ignore))
		}
		w.Add(asm.Ja.Label(redirect))
		w.Label(next)
	}

	w.Label(ignore)
	w.Add(asm.Mov.Imm(asm.R0, bpf.Continue), asm.Return())
	w.Label(redirect)
	sendBy(&w, veth)
	return classifier{name: filterName(veth, gatewayMAC, peers), instructions: w.Instructions}
}

// toBridge returns the classifier for the veth's inner end. The overlay's bridge sends the host's unicast frames as its own.
func toBridge(bridge int) classifier {
	const discard, multicastBit = "discard", 1

	var w bpf.Writer
	w.Add(asm.Mov.Reg(asm.R6, asm.R1))
	readFrame(&w, ethernetSize, discard)
	w.Add(asm.LoadMem(asm.R0, asm.RFP, stackFrame, asm.Byte), asm.JSet.Imm(asm.R0, multicastBit, discard))
	sendBy(&w, bridge)
	w.Label(discard)
	w.Add(asm.Mov.Imm(asm.R0, bpf.Discard), asm.Return())
	return classifier{name: filterName(bridge), instructions: w.Instructions}
}

// readFrame copies the start of the packet in R6 to stackFrame.
func readFrame(w *bpf.Writer, length int32, tooShort string) {
	w.Add(asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Imm(asm.R2, 0))
	w.Add(asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, stackFrame), asm.Mov.Imm(asm.R4, length))
	w.Add(asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, tooShort))
}

func sendBy(w *bpf.Writer, link int) {
	w.Add(asm.Mov.Imm(asm.R1, int32(link)), asm.Mov.Imm(asm.R2, 0), asm.FnRedirect.Call(), asm.Return())
}

// setFilter installs a classifier on a link, unless it is there.
func setFilter(c *nl.Conn, link int, want classifier) error {
	installed, err := c.Filter(link, nl.HostFilter)
	if err != nil || installed == want.name {
		return err
	}

	program, err := bpf.Classifier("minictl_host", want.instructions)
	if err != nil {
		return err
	}
	defer program.Close() // the filter keeps a reference

	return c.SetFilter(link, nl.HostFilter, program.FD(), want.name)
}

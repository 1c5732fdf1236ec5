// Package survey finds out what a host is and what it has, without needing minictl there.
package survey

import (
	_ "embed"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// Script prints what Parse reads. It must run as root.
//
//go:embed survey.sh
var Script string

// Facts describe a host.
type Facts struct {
	System, Machine, Kernel, Hostname string // as uname prints them
	Time                              time.Time
	Systemd                           bool
	UserNamespace                     bool  // it is an unprivileged container
	Free                              int64 // bytes, where minictl keeps its data
	NoExec                            bool  // that file system is mounted noexec

	Lacks          []string // the packages that minictl or its installation needs
	LacksRestic    bool
	Installer      string // apt-get, dnf, or empty
	DockersRuntime bool   // its only OCI runtime belongs to Docker's package

	Addresses    []netip.Addr
	Routes       []netip.Prefix
	Listening    []Port
	Firewall     string // ufw or firewalld, if one is active; else iptables or nftables, if their rules deny by default
	FirewallOpen bool   // the daemon has added its chains to those rules

	Program string // the path of minictl; empty if it is not installed
	Version string // of Program, which the daemon may not be running yet
	Sum     string // of Program: SHA-256, in hexadecimal
	Package string // deb or rpm, if Program belongs to one
	Config  []byte // daemon.json
	Used    bool   // a daemon has left its state
	Kept    bool   // an upgrade has kept the previous release
	HasUnit bool   // systemd knows minictl.service
	Active  bool   // systemd runs the daemon
	Witness bool   // the host runs minictl-witness.service in place of minictl.service

	HasDocker bool // the host has a docker command
	// ComposeProjects names those that Docker runs.
	ComposeProjects []string
}

// Port is a TCP or UDP port.
type Port struct {
	Number uint16
	Proto  string
}

// String returns a form such as 7946/tcp.
func (p Port) String() string { return fmt.Sprintf("%d/%s", p.Number, p.Proto) }

// Arch returns Go's name for the processor, or "" if minictl does not run on it.
func (f Facts) Arch() string {
	return map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[f.Machine]
}

// Unit returns the systemd unit of the host's daemon.
func (f Facts) Unit() string {
	if f.Witness {
		return "minictl-witness"
	}
	return "minictl"
}

// Parse reads the output of Script.
func Parse(output string) (Facts, error) {
	var f Facts
	for line := range strings.Lines(output) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if key == "end" {
			return f, nil
		}

		if err := f.set(key, value); err != nil {
			return Facts{}, fmt.Errorf("the survey has %s=%.60q: %w", key, value, err)
		}
	}
	return Facts{}, errors.New("the survey was cut short")
}

func (f *Facts) set(key, value string) (err error) {
	texts := map[string]*string{
		"system": &f.System, "machine": &f.Machine, "kernel": &f.Kernel, "hostname": &f.Hostname, "installer": &f.Installer,
		"firewall": &f.Firewall, "program": &f.Program, "version": &f.Version, "sum": &f.Sum, "package": &f.Package,
	}
	if to := texts[key]; to != nil {
		*to = value
	}

	marks := map[string]*bool{
		"systemd": &f.Systemd, "used": &f.Used, "kept": &f.Kept, "unit": &f.HasUnit, "active": &f.Active, "witness": &f.Witness,
		"docker": &f.HasDocker, "lacks-restic": &f.LacksRestic,
		"noexec": &f.NoExec, "userns": &f.UserNamespace, "dockers-runtime": &f.DockersRuntime, "firewall-open": &f.FirewallOpen,
	}
	if to := marks[key]; to != nil {
		*to = value != ""
	}

	var n uint64
	switch key {
	case "lacks":
		f.Lacks = append(f.Lacks, value)
	case "compose":
		f.ComposeProjects = append(f.ComposeProjects, value)
	case "config":
		f.Config, err = base64.StdEncoding.DecodeString(value)
	case "time":
		n, err = strconv.ParseUint(value, 10, 40)
		f.Time = time.Unix(int64(n), 0)
	case "free":
		n, err = strconv.ParseUint(value, 10, 53)
		f.Free = int64(n) << 10
	case "tcp", "udp":
		n, err = strconv.ParseUint(value, 16, 16)
		f.Listening = append(f.Listening, Port{uint16(n), key})
	case "address":
		if a, err := netip.ParseAddr(value); err == nil {
			f.Addresses = append(f.Addresses, a)
		}
	case "route":
		if p, err := netip.ParsePrefix(value); err == nil { // not "default", "blackhole" or a single address
			f.Routes = append(f.Routes, p)
		}
	}
	return err
}

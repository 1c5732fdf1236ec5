package volume

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// remote reports whether the mount is a network file system.
func (m *mountSpec) remote() bool { return m.nfs() || m.smb() }
func (m *mountSpec) nfs() bool    { return m.kind == "nfs" || m.kind == "nfs4" }
func (m *mountSpec) smb() bool    { return m.kind == "cifs" || m.kind == "smb3" }

func isServer(word string) bool {
	return strings.HasPrefix(word, "addr=") || strings.HasPrefix(word, "ip=")
}

// server returns the server's name or address, from the mount option addr= or ip=, or else from the mount's source.
func (m *mountSpec) server() string {
	words := strings.Split(m.data, ",")
	if i := slices.IndexFunc(words, isServer); i >= 0 {
		_, host, _ := strings.Cut(words[i], "=")
		return host
	}
	if m.nfs() { // HOST:/path
		host, _, _ := strings.Cut(m.source, ":/")
		return strings.Trim(host, "[]")
	}
	share := strings.TrimLeft(strings.ReplaceAll(m.source, `\`, "/"), "/") // //HOST/share
	host, _, _ := strings.Cut(share, "/")
	return host
}

// export returns the directory on the server.
func (m *mountSpec) export() string {
	if m.nfs() {
		_, dir, _ := strings.Cut(m.source, ":/")
		return dir
	}
	_, dir, _ := strings.Cut(strings.TrimLeft(strings.ReplaceAll(m.source, `\`, "/"), "/"), "/")
	return dir
}

// withAddr returns the mount with a numeric server address, which the kernel requires.
func (m mountSpec) withAddr(server netip.Addr) mountSpec {
	words := slices.DeleteFunc(strings.Split(m.data, ","), isServer)
	if m.data == "" {
		words = nil
	}
	m.data = strings.Join(append(words, "addr="+server.String()), ",")
	return m
}

// lookupTimeout bounds the DNS lookup of a server.
const lookupTimeout = 10 * time.Second

// resolve looks up the server, whose address may change between mounts. Like docker, it prefers IPv4.
func (m mountSpec) resolve() (mountSpec, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", m.server())
	if err != nil {
		return m, fmt.Errorf("error resolving passed in network volume address: %w", err)
	}
	for i, a := range found {
		found[i] = a.Unmap()
	}
	return m.withAddr(found[max(0, slices.IndexFunc(found, netip.Addr.Is4))]), nil
}

// password matches a password option. Its value may contain commas, which are doubled.
var password = regexp.MustCompile(`(^|,)(pass|password2?)=(?:[^,]|,,)*`)

// redacted returns the mount data with passwords masked.
func (m *mountSpec) redacted() string { return password.ReplaceAllString(m.data, "$1$2=********") }

// explain adds the file system's own message to an EINVAL from mount(2), by repeating the mount through fsopen(2).
func (m *mountSpec) explain(mountErr error) error {
	if !errors.Is(mountErr, unix.EINVAL) {
		return mountErr
	}

	fs, err := unix.Fsopen(m.kind, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return mountErr
	}
	defer unix.Close(fs)

	err = unix.FsconfigSetString(fs, "source", m.source)
	for word := range strings.SplitSeq(m.data, ",") {
		if err != nil {
			break
		}
		if k, v, ok := strings.Cut(word, "="); ok {
			err = unix.FsconfigSetString(fs, k, v)
		} else {
			err = unix.FsconfigSetFlag(fs, k)
		}
	}
	if err == nil {
		_ = unix.FsconfigCreate(fs) // it is expected to fail, and to leave its message to be read from fs
	}

	const severityPrefixLen = len("e ")
	msg := make([]byte, 1024)
	n, err := unix.Read(fs, msg) // "e nfs: Unknown parameter 'x'"
	if err != nil || n <= severityPrefixLen {
		return mountErr
	}
	return fmt.Errorf("%w (%s)", mountErr, strings.TrimSpace(string(msg[severityPrefixLen:n])))
}

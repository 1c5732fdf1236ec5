package volume

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// onServer tells whether the file system is another machine's.
func (w *wish) onServer() bool { return w.nfs() || w.smb() }
func (w *wish) nfs() bool      { return w.kind == "nfs" || w.kind == "nfs4" }
func (w *wish) smb() bool      { return w.kind == "cifs" || w.kind == "smb3" }

func isServer(word string) bool {
	return strings.HasPrefix(word, "addr=") || strings.HasPrefix(word, "ip=")
}

// server is the other machine as the user names it: by addr in o, else in front of the device's path.
func (w *wish) server() string {
	words := strings.Split(w.data, ",")
	if i := slices.IndexFunc(words, isServer); i >= 0 {
		_, host, _ := strings.Cut(words[i], "=")
		return host
	}
	if w.nfs() { // HOST:/path
		host, _, _ := strings.Cut(w.source, ":/")
		return strings.Trim(host, "[]")
	}
	share := strings.TrimLeft(strings.ReplaceAll(w.source, `\`, "/"), "/") // //HOST/share
	host, _, _ := strings.Cut(share, "/")
	return host
}

// at is the mount with its server's address, which is all that the kernel takes.
func (w wish) at(server netip.Addr) wish {
	words := slices.DeleteFunc(strings.Split(w.data, ","), isServer)
	if w.data == "" {
		words = nil
	}
	w.data = strings.Join(append(words, "addr="+server.String()), ",")
	return w
}

// lookupTimeout bounds the question for a server's address.
const lookupTimeout = 10 * time.Second

// locate looks the server up: its address may be another one with each mount. IPv4 is preferred, as docker does.
func (w wish) locate() (wish, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", w.server())
	if err != nil {
		return w, fmt.Errorf("error resolving passed in network volume address: %w", err)
	}
	for i, a := range found {
		found[i] = a.Unmap()
	}
	return w.at(found[max(0, slices.IndexFunc(found, netip.Addr.Is4))]), nil
}

// shown is what may be told of the options: not a password.
func (w *wish) shown() string {
	words := strings.Split(w.data, ",")
	for i, word := range words {
		if k, _, ok := strings.Cut(word, "="); ok && (k == "password" || k == "pass") {
			words[i] = k + "=********"
		}
	}
	return strings.Join(words, ",")
}

// reason adds the file system's own words to a refusal of the options: mount(2) has none but "invalid argument".
func (w *wish) reason(refused error) error {
	if !errors.Is(refused, unix.EINVAL) {
		return refused
	}

	fs, err := unix.Fsopen(w.kind, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return refused
	}
	defer unix.Close(fs)

	err = unix.FsconfigSetString(fs, "source", w.source)
	for word := range strings.SplitSeq(w.data, ",") {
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
		_ = unix.FsconfigCreate(fs)
	}

	said := make([]byte, 1024)
	n, err := unix.Read(fs, said) // "e nfs: Unknown parameter 'x'"
	if err != nil || n < 3 {
		return refused
	}
	return fmt.Errorf("%w (%s)", refused, strings.TrimSpace(string(said[2:n])))
}

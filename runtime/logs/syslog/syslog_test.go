package syslog

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/certs"
)

// TestMessages sends a line by each way and in each form, and compares what arrives with what docker's driver sends.
func TestMessages(t *testing.T) {
	dir, err := os.MkdirTemp("", "sys") // t.TempDir's names can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	if err := certs.Write(dir, net.IPv4(127, 0, 0, 1)); err != nil {
		t.Fatal(err)
	}

	at := func(name string) string { return filepath.Join(dir, name) }
	pair, err := tls.LoadX509KeyPair(at("cert.pem"), at("key.pem"))
	if err != nil {
		t.Fatal(err)
	}

	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	when := time.Date(2026, 2, 3, 4, 5, 6, 7e6, time.UTC)

	for _, c := range []struct{ network, options, want string }{
		{"udp", "", "<30>Feb  3 04:05:06 web[PID]: hello\n"},
		{"tcp", "syslog-facility=local3", "<158>Feb  3 04:05:06 web[PID]: hello\n"},
		{"unixgram", "syslog-format=rfc3164 syslog-facility=1", "<14>Feb  3 04:05:06 HOST web[PID]: hello\n"},
		{"unix", "syslog-format=rfc5424", "<30>1 2026-02-03T04:05:06Z HOST web PID web - hello\n"},
		{"tcp+tls", "syslog-format=rfc5424micro syslog-tls-ca-cert=" + at("ca.pem"), "LENGTH <30>1 2026-02-03T04:05:06.007000Z HOST web PID web - hello\n"},
		{"tcp+tls", "syslog-tls-skip-verify=1", "<30>Feb  3 04:05:06 web[PID]: hello\n"},
	} {
		t.Run(c.network+" "+c.options, func(t *testing.T) {
			address := "127.0.0.1:0"
			if strings.HasPrefix(c.network, "unix") {
				address = at(c.network)
			}
			got := make(chan string, 1)
			address = listen(t, c.network, address, &tls.Config{Certificates: []tls.Certificate{pair}}, got)

			o := map[string]string{"syslog-address": c.network + "://" + address}
			for _, option := range strings.Fields(c.options) {
				k, v, _ := strings.Cut(option, "=")
				o[k] = v
			}

			config, err := Parse(o)
			if err != nil {
				t.Fatal(err)
			}

			w, err := Dial(config, "web")
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()

			if err := w.Send(when, false, false, []byte("hello\n")); err != nil {
				t.Fatal(err)
			}

			want := strings.NewReplacer("PID", fmt.Sprint(os.Getpid()), "HOST", host).Replace(c.want)
			if rest, ok := strings.CutPrefix(want, "LENGTH "); ok {
				want = fmt.Sprintf("%d %s", len(rest), rest)
			}
			if heard := <-got; heard != want {
				t.Errorf("%q, want %q", heard, want)
			}
		})
	}
}

// listen accepts one message, and returns its own address.
func listen(t *testing.T, network, address string, secured *tls.Config, got chan<- string) string {
	t.Helper()
	if network == "udp" || network == "unixgram" {
		c, err := net.ListenPacket(network, address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		go func() {
			b := make([]byte, 1000)
			n, _, _ := c.ReadFrom(b)
			got <- string(b[:n])
		}()
		return c.LocalAddr().String()
	}

	l, err := net.Listen(strings.TrimSuffix(network, "+tls"), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })

	if strings.HasSuffix(network, "+tls") {
		l = tls.NewListener(l, secured)
	}

	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		line, _ := bufio.NewReader(c).ReadString('\n')
		got <- line
	}()
	return l.Addr().String()
}

// TestAway loses lines while the server is away, does not look for it with each, and finds it again.
func TestAway(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	got := make(chan string, 1)
	first, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}

	c, err := Parse(map[string]string{"syslog-address": "unixgram://" + path})
	if err != nil {
		t.Fatal(err)
	}

	w, err := Dial(c, "web")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()

	if err := errors.Join(first.Close(), os.Remove(path)); err != nil {
		t.Fatal(err)
	}

	now := time.Now()
	if err := w.Send(now, true, false, []byte("lost\n")); err == nil {
		t.Error("nobody listens, and no error")
	}
	listen(t, "unixgram", path, nil, got)
	if err := w.Send(now.Add(retryDelay/2), true, false, []byte("lost\n")); err == nil {
		t.Error("the server was looked for at once")
	}
	if err := w.Send(now.Add(retryDelay), true, false, []byte("back\n")); err != nil {
		t.Fatal(err)
	}
	if heard := <-got; !strings.HasPrefix(heard, "<27>") || !strings.HasSuffix(heard, ": back\n") {
		t.Errorf("heard %q", heard)
	}
}

package e2e

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// A port answers whom its address names, and a database's only private addresses. No stranger looks internal to the container.
func TestWhomAPortAnswers(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	h2.MustMinictl(joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))...)
	laptop, stranger := l.Client("laptop"), l.PublicHost("stranger")
	private6 := map[*lab.Host]string{h1: "[" + sixth(h1, 11) + "]", h2: "[" + sixth(h2, 12) + "]"}
	sixth(laptop, 99)
	public6 := map[*lab.Host]string{h1: "2001:db8::11", h2: "2001:db8::12", stranger: "2001:db8::99"}
	for h, address := range public6 {
		h.MustRun("ip", "addr", "add", address+"/64", "dev", "eth0", "nodad")
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
name: shop
services:
  app:
    image: busybox
    command: [sh, -c, "`+strings.NewReplacer(`$`, `$$`, `\`, `\\`).Replace(who)+`"]
    ports: ["0.0.0.0:8004:8080", "[::]:8006:8080", "5432:8080", "0.0.0.0:6379:8080"]
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname==host2]}}
`)
	out := p.run(h1, 0, "minictl deploy")
	wantMatch(t, "the last lines", out, `:5432 .*; private addresses only\n`)
	wantMatch(t, "the last lines", out, `:6379 .*; IPv4 only; open to all\n`)
	wantMatch(t, "the last lines", out, `\[::\]:8006 +and on every other host; IPv6 only\n`)

	_, said, _ := h2.Minictl("run", "-d", "--name", "db", "-p", "3306:8080", "-p", "9000:8080", "-p", "9053:53/udp",
		"-v", self(t)+":/echo:ro", "busybox", "sh", "-c", "/echo "+udpEcho+" & "+who)
	wantMatch(t, "run", said, `port 3306 \(MySQL\) answers only private addresses.* 0\.0\.0\.0:3306:8080`)

	const relayed = "192.88.99.254"
	for _, h := range []*lab.Host{h2, h1} {
		four, six := h.Addr().String(), "["+public6[h]+"]"
		wantSeenAs(t, l, stranger, four+":8004", stranger.Addr().String())
		wantSeenAs(t, l, stranger, six+":8006", relayed)
		wantSeenAs(t, l, stranger, four+":6379", stranger.Addr().String())
		wantSeenAs(t, l, laptop, four+":5432", laptop.Addr().String())
		wantSeenAs(t, l, laptop, private6[h]+":5432", relayed)
		for _, to := range []string{six + ":8004", four + ":8006", six + ":6379"} {
			if _, err := dial(stranger, to); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%s is of the other family: %v", to, err)
			}
		}
		wantNoAnswer(t, stranger, four+":5432", six+":5432")
	}

	four, six := h2.Addr().String(), "["+public6[h2]+"]"
	wantSeenAs(t, l, stranger, six+":9000", relayed)
	wantSeenAs(t, l, laptop, four+":3306", laptop.Addr().String())
	wantNoAnswer(t, stranger, four+":3306", six+":3306")

	datagrams, err := stranger.Dial(deadline(), "udp", six+":9053")
	if err != nil {
		t.Fatal(err)
	}
	defer datagrams.Close()
	l.Eventually(soon, func() error {
		_ = datagrams.SetDeadline(time.Now().Add(time.Second))
		_, _ = datagrams.Write([]byte("hello"))
		answer := make([]byte, 100)
		if n, err := datagrams.Read(answer); !strings.HasPrefix(string(answer[:n]), "hello from "+relayed+":") {
			return errf("the echo says %q, %v", answer[:n], err)
		}
		return nil
	})

	h1.MustMinictl("service", "update", "-d", "--publish-add", "0.0.0.0:5432:8080", "shop_app")
	wantSeenAs(t, l, stranger, h1.Addr().String()+":5432", stranger.Addr().String())
}

// wantSeenAs waits until the script who, at an address, reports this source for a client.
func wantSeenAs(t *testing.T, l *lab.Lab, from *lab.Host, at, want string) {
	t.Helper()
	l.Eventually(soon, func() error {
		client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: from.Dial}}
		resp, err := client.Get("http://" + at + "/cgi-bin/who")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		got := strings.TrimPrefix(strings.Trim(strings.TrimSpace(string(b)), "[]"), "::ffff:")
		if err != nil || got != want {
			return errf("%s by %s: %q, want %q, %v", from.Name(), at, got, want, err)
		}
		return nil
	})
}

// wantNoAnswer fails if a client can connect to one of the addresses. An open port answers within a millisecond.
func wantNoAnswer(t *testing.T, from *lab.Host, addresses ...string) {
	t.Helper()
	for _, to := range addresses {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		conn, err := from.Dial(ctx, "tcp", to)
		cancel()
		if err == nil {
			conn.Close()
			t.Errorf("%s answers %s", to, from.Name())
		}
	}
}

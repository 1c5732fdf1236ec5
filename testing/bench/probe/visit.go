package probe

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// patience is the timeout after which a request counts as lost. It covers SYN retransmissions at 1, 3 and 7 seconds.
const patience = 10 * time.Second

// mostReasons limits the number of failures that are described.
const mostReasons = 20

// Visits is the result of "visit", printed as JSON.
type Visits struct {
	Asked, Failed int
	Reasons       []string
}

// desk answers each request with the name of the machine, or container, that it runs on.
func desk() error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}

	ln, err := net.Listen("tcp", ":80")
	if err != nil {
		return err
	}

	for {
		c, err := ln.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			if _, err := c.Read(make([]byte, 1)); err == nil {
				_, _ = io.WriteString(c, name)
			}
		}()
	}
}

// Ask makes one request on a new connection and returns the responder's name.
func Ask(ctx context.Context, dial func(ctx context.Context, network, addr string) (net.Conn, error), addr string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	c, err := dial(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer c.Close()

	end, _ := ctx.Deadline()
	if err := c.SetDeadline(end); err != nil {
		return "", err
	}

	if _, err := io.WriteString(c, "?"); err != nil {
		return "", err
	}

	who, err := io.ReadAll(c)
	if err == nil && len(who) == 0 {
		err = fmt.Errorf("%s: connection closed without an answer", addr)
	}
	return string(who), err
}

// visit sends requests at a fixed rate, round robin over the addresses, until SIGTERM or the time is up.
func visit(perSecond, seconds string, names []string) error {
	rate, err := strconv.ParseFloat(perSecond, 64)
	if err != nil {
		return err
	}

	secs, err := strconv.ParseFloat(seconds, 64)
	if err != nil {
		return err
	}

	var addrs []string
	for _, name := range names { // resolve once, so that only connections can fail
		addr, err := net.ResolveTCPAddr("tcp", name)
		if err != nil {
			return err
		}
		addrs = append(addrs, addr.String())
	}

	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()

	ctx, cancel := context.WithTimeout(ctx, time.Duration(secs*float64(time.Second)))
	defer cancel()

	var v Visits
	var mu sync.Mutex
	var all sync.WaitGroup
	ask := func(addr string) {
		begin := time.Now()
		if _, err := Ask(context.Background(), new(net.Dialer).DialContext, addr); err != nil {
			mu.Lock()
			defer mu.Unlock()
			v.Failed++
			if len(v.Reasons) < mostReasons {
				v.Reasons = append(v.Reasons, fmt.Sprintf("asked at %s: %v", begin.Format("15:04:05.000"), err))
			}
		}
	}

	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for begin := time.Now(); ctx.Err() == nil; {
		for due := int(time.Since(begin).Seconds() * rate); v.Asked < due; v.Asked++ {
			addr := addrs[v.Asked%len(addrs)]
			all.Go(func() { ask(addr) })
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	all.Wait()
	return json.NewEncoder(os.Stdout).Encode(v)
}

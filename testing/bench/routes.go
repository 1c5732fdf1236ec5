package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/testing/bench/report"
	"github.com/minictl/minictl/testing/lab"
)

const (
	shopImage = "bin/images/shop.tar"
	// routeClients is the number of clients at each host. Each sends a request when it has the answer to the last.
	routeClients = 8
	routeSlice   = time.Second
	routeRounds  = 10
	// ratioRoutes is the target against a release whose proxies know no hosts.
	ratioRoutes      = 1.3
	targetLocalShare = 95
)

// routedSite is an encrypted cluster of three hosts, each with a proxy and a replica that answers with its host's name.
type routedSite struct {
	hosts   []*lab.Host
	visitor *lab.Host

	rates, localShares report.Sample
}

// routes measures how many requests three hosts serve by a route, and how many stay on the host that has received them.
func (b *bench) routes() error {
	starters := []starter{startCluster}
	if b.table.Sibling {
		starters = append(starters, b.startPeer)
	}

	var sites []*routedSite
	for _, start := range starters {
		l := lab.New(b)
		defer l.Close()
		site, err := startRoutedSite(l, start)
		if err != nil {
			return err
		}
		sites = append(sites, site)
	}
	if err := report.Rounds(b.rounds(routeRounds), sites, (*routedSite).measure); err != nil {
		return err
	}

	rate := report.Figure{What: "Requests by a route to three encrypted hosts", Values: sites[0].rates, Format: "%.0f/s", More: true}
	share := report.Figure{
		What: "… of one client, served on the host that received them", Values: sites[0].localShares, Format: "%.0f %%",
		More: true, Target: targetLocalShare,
	}
	if len(sites) > 1 {
		rate.Peer = sites[1].rates
		rate.Ratio = ratioRoutes
		share.Peer = sites[1].localShares
	}
	b.table.Add(rate)
	b.table.Add(share)
	return nil
}

func startRoutedSite(l *lab.Lab, start starter) (*routedSite, error) {
	s := &routedSite{hosts: []*lab.Host{l.Host("host1"), l.Host("host2"), l.Host("host3")}, visitor: l.Client("visitor")}
	engines, err := start(s.hosts...)
	if err != nil {
		return nil, err
	}

	for _, command := range []string{
		"cluster update --encrypt",
		"load -q -i " + shopImage,
		"service create --name web --mode global --hostname {{.Node.Hostname}} --route http://shop.test:8000 shop",
	} {
		if _, err := engines[0].run(strings.Fields(command)...); err != nil {
			return nil, err
		}
	}
	return s, until(func() error {
		_, _, err := s.load(routeClients)
		return err
	})
}

func (s *routedSite) measure() error {
	requests, _, err := s.load(routeClients)
	if err != nil {
		return err
	}
	s.rates = append(s.rates, float64(requests)/routeSlice.Seconds())

	requests, local, err := s.load(1)
	s.localShares = append(s.localShares, 100*float64(local)/float64(requests))
	return err
}

// load has some clients at each host send requests for routeSlice.
func (s *routedSite) load(clients int) (requests, local int64, err error) {
	var allRequests, allLocal atomic.Int64
	var group errgroup.Group
	end := time.Now().Add(routeSlice)
	for _, h := range s.hosts {
		for range clients {
			group.Go(func() error {
				return s.ask(h, end, func(replica string) {
					allRequests.Add(1)
					if replica == h.Name() {
						allLocal.Add(1)
					}
				})
			})
		}
	}
	err = group.Wait()
	return allRequests.Load(), allLocal.Load(), err
}

// ask sends requests on one connection. It does without an http.Transport, which would cost as much as the proxy.
func (s *routedSite) ask(h *lab.Host, end time.Time, answered func(replica string)) error {
	conn, err := s.visitor.Dial(context.Background(), "tcp", netip.AddrPortFrom(h.Addr(), 80).String())
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(end.Add(waitLimit)); err != nil {
		return err
	}

	reader := bufio.NewReader(conn)
	for time.Now().Before(end) {
		if _, err := io.WriteString(conn, "GET /cart HTTP/1.1\r\nHost: shop.test\r\n\r\n"); err != nil {
			return err
		}
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return err
		}

		var seen struct{ Replica string }
		body, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close(), json.Unmarshal(body, &seen)); err != nil {
			return fmt.Errorf("%s through %s: %w", response.Status, h.Name(), err)
		}
		answered(seen.Replica)
	}
	return nil
}

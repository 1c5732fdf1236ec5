package dnsprovider

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	defaultWait = 2 * time.Minute // see api.DNSDomain.Wait
	// maxNameServers limits the servers of one zone that are asked, and the addresses of each.
	maxNameServers = 16
)

// MaxWait returns about how long Await may take.
func (r Record) MaxWait() time.Duration {
	return cmp.Or(r.Domain.Wait, defaultWait) + traitsOf(r.Domain.Provider).settleTime
}

// Await waits until each of the zone's authoritative name servers has the record, because a CA may ask any of them. When
// the domain's time limit is over, it returns what is still missing. The CA may find the record nevertheless: with split
// DNS or a firewall, this host does not see the servers that the CA asks.
func (c *Client) Await(ctx context.Context, record Record, zone string) error {
	isRecord := func(rr dns.RR) bool {
		txt, ok := rr.(*dns.TXT)
		return ok && strings.Join(txt.Txt, "") == record.Value
	}
	hasRecord := func(answer []dns.RR) bool { return slices.ContainsFunc(answer, isRecord) }
	return c.await(ctx, record.Domain, zone, expectation{name: record.Name, types: []uint16{dns.TypeTXT}, isMet: hasRecord})
}

// AwaitAddresses is like Await, and waits until a name's addresses are accepted at each name server.
func (c *Client) AwaitAddresses(ctx context.Context, domain api.DNSDomain, zone, name string, accept func([]netip.Addr) bool) error {
	isMet := func(answer []dns.RR) bool { return accept(addrsOf(answer)) }
	return c.await(ctx, domain, zone, expectation{name: name, types: []uint16{dns.TypeA, dns.TypeAAAA}, isMet: isMet})
}

// expectation is what a name server must answer for a name.
type expectation struct {
	name  string
	types []uint16
	isMet func(answer []dns.RR) bool // gets the records of all types
}

func (c *Client) await(ctx context.Context, domain api.DNSDomain, zone string, expected expectation) error {
	deadline := time.Now().Add(cmp.Or(domain.Wait, defaultWait))
	backoff := wait.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	for {
		err := c.resolverFor(domain).checkNameServers(ctx, expected, zone)
		if err == nil {
			wait.Sleep(ctx, traitsOf(domain.Provider).settleTime)
			return ctx.Err()
		}
		if time.Now().After(deadline) || !wait.Sleep(ctx, backoff.Next()) {
			return err
		}
	}
}

// checkNameServers returns the error of the first name server, in alphabetical order, that lacks the record.
func (r resolver) checkNameServers(ctx context.Context, expected expectation, zone string) error {
	records, err := r.lookup(ctx, zone, dns.TypeNS)
	if err != nil {
		return err
	}
	var servers []string
	for _, rr := range records {
		if ns, ok := rr.(*dns.NS); ok {
			servers = append(servers, trimDot(ns.Ns))
		}
	}
	if len(servers) == 0 {
		return fmt.Errorf("%s has no NS record", zone)
	}
	slices.Sort(servers)

	errs := make([]error, min(len(servers), maxNameServers))
	var checks sync.WaitGroup
	for i := range errs {
		checks.Go(func() { errs[i] = r.checkNameServer(ctx, expected, servers[i]) })
	}
	checks.Wait()
	return cmp.Or(errs...)
}

// checkNameServer asks each address of one server. One answer is enough, because this host may lack IPv4 or IPv6.
func (r resolver) checkNameServer(ctx context.Context, expected expectation, server string) error {
	hasAnswered := false
	for _, addr := range r.addresses(ctx, server) {
		answer, err := r.askNameServer(ctx, expected, addr)
		if err != nil {
			continue
		}
		if !expected.isMet(answer) {
			return fmt.Errorf("the name server %s (%s) does not have the record", server, addr)
		}
		hasAnswered = true
	}
	if !hasAnswered {
		return fmt.Errorf("the name server %s does not answer", server)
	}
	return nil
}

func (r resolver) askNameServer(ctx context.Context, expected expectation, server netip.Addr) (answer []dns.RR, err error) {
	for _, recordType := range expected.types {
		question := new(dns.Msg).SetQuestion(dns.Fqdn(expected.name), recordType)
		question.RecursionDesired = false
		response, err := r.client.query(ctx, question, netip.AddrPortFrom(server, 53).String())
		if err != nil {
			return nil, err
		}
		answer = append(answer, response.Answer...)
	}
	return answer, nil
}

// addresses returns the name's IPv4 and IPv6 addresses, as far as they can be looked up.
func (r resolver) addresses(ctx context.Context, name string) (addrs []netip.Addr) {
	for _, recordType := range []uint16{dns.TypeA, dns.TypeAAAA} {
		records, _ := r.lookup(ctx, name, recordType)
		addrs = append(addrs, addrsOf(records)...)
	}
	return addrs[:min(len(addrs), maxNameServers)]
}

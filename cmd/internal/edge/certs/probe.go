package certs

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	probeTimeout = 5 * time.Second // for the look-up, and again for the requests
	maxProbed    = 64              // addresses of one name
)

// Prober asks for a name's challenge as a CA would. Its result is only advice: a host behind NAT may not reach its own public
// address, and the CA may see other DNS. The zero value uses this host's resolver and network.
type Prober struct {
	Lookup func(ctx context.Context, network, name string) ([]netip.Addr, error)
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

// ProbeResult is what a probe has found.
type ProbeResult struct {
	Name    string
	Err     error    // of the look-up; nil if it has found that there is no record
	Answers []Answer // for each A and AAAA record, in the order of the addresses
}

// Answer is what came from port 80 of one address.
type Answer struct {
	Addr    netip.Addr
	Outcome Outcome
}

// Outcome classifies an Answer.
type Outcome int

// The outcomes.
const (
	Passed   Outcome = iota + 1 // a proxy of this cluster has answered
	Foreign                     // something else has
	Refused                     // nothing listens
	Silent                      // no answer in time
	Unrouted                    // this host cannot send there, as without IPv6, which says nothing of the CA
)

// Probe looks a name up, and asks each of its addresses. A proxy answers only for a route whose issuer is ACME, and once there is
// an Edge.Thumbprint.
func (p Prober) Probe(ctx context.Context, name, thumbprint string) ProbeResult {
	if p.Lookup == nil {
		p.Lookup = net.DefaultResolver.LookupNetIP
	}
	if p.Dial == nil {
		p.Dial = new(net.Dialer).DialContext
	}

	addrs, err := p.addresses(ctx, name)
	r := ProbeResult{Name: name, Err: err, Answers: make([]Answer, len(addrs))}

	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { r.Answers[i] = Answer{addr, p.ask(ctx, name, addr, thumbprint)} })
	}
	wg.Wait()
	return r
}

func (p Prober) addresses(ctx context.Context, name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	addrs, err := p.Lookup(ctx, "ip", name)
	switch e, _ := errors.AsType[*net.DNSError](err); { // its own text has ports, which differ each time
	case e == nil:
	case e.IsNotFound:
		return nil, nil
	case e.IsTimeout:
		return nil, errors.New("no answer in time")
	default:
		return nil, errors.New("the resolver has failed")
	}

	addrs = slices.Clone(addrs)
	for i, a := range addrs {
		addrs[i] = a.Unmap()
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	addrs = slices.Compact(addrs)
	return addrs[:min(len(addrs), maxProbed)], err
}

func (p Prober) ask(ctx context.Context, name string, addr netip.Addr, thumbprint string) Outcome {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	// A CDN in front may redirect to HTTPS. A CA follows that, and checks no certificate. Only the same address is asked.
	client := http.Client{Transport: &http.Transport{
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return p.Dial(ctx, network, net.JoinHostPort(addr.String(), port))
		},
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // the answer is the proof
		DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
	}}
	redirected := false
	client.CheckRedirect = func(next *http.Request, before []*http.Request) error {
		if redirected = true; len(before) > 1 || next.URL.String() != "https"+strings.TrimPrefix(before[0].URL.String(), "http") {
			return http.ErrUseLastResponse
		}
		return nil
	}

	host, token := name, (rand.Text() + rand.Text())[:43] // as long as Let's Encrypt's
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+"/.well-known/acme-challenge/"+token, nil)
	if err != nil {
		return Unrouted
	}

	resp, err := client.Do(req)
	if err != nil && redirected {
		return Foreign
	} else if err != nil {
		return outcomeOf(err)
	}
	defer resp.Body.Close()

	body, _ := io.ReadAll(io.LimitReader(resp.Body, 256))
	if resp.StatusCode == http.StatusOK && strings.TrimSpace(string(body)) == token+"."+thumbprint {
		return Passed
	}
	return Foreign
}

func outcomeOf(err error) Outcome {
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return Refused
	case errors.Is(err, syscall.ENETUNREACH), errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
		return Unrouted
	case errors.Is(err, context.DeadlineExceeded), op != nil && op.Op == "dial":
		return Silent
	}
	return Foreign
}

// Passed reports whether the cluster answers at every address that this host can try.
func (r ProbeResult) Passed() bool {
	return r.has(Passed) && !r.has(Foreign) && !r.has(Refused) && !r.has(Silent)
}

// predictsFailure reports whether a validation would probably fail. Silence does not, since that is what NAT without hairpin gives.
func (r ProbeResult) predictsFailure() bool {
	return r.Err == nil && len(r.Answers) == 0 || r.has(Foreign) || r.has(Refused)
}

func (r ProbeResult) has(o Outcome) bool {
	return slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Outcome == o })
}

// Problem says what is wrong and what to do, or returns "" if the probe has passed. hosts has the names of the cluster's hosts by
// their known addresses, which behind NAT or a load balancer are not all.
func (r ProbeResult) Problem(hosts map[netip.Addr]string) string {
	switch {
	case r.Err != nil:
		return fmt.Sprintf("%s cannot be looked up (%s): check its name servers", r.Name, r.Err)
	case len(r.Answers) == 0:
		return r.Name + " has no A or AAAA record: add one with the public address of a host of the cluster"
	case r.Passed():
		return ""
	}

	var all []string
	tried := slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Outcome != Unrouted })
	for _, a := range r.Answers {
		if a.Outcome != Passed && (a.Outcome != Unrouted || !tried) {
			all = append(all, a.Problem(r.Name, hosts))
		}
	}
	if len(all) > 2 {
		all = append(all[:2], fmt.Sprintf("%d more of its addresses fail", len(all)-2))
	}
	return strings.Join(all, "; ")
}

// Problem is Reach.Problem for one address.
func (a Answer) Problem(name string, hosts map[netip.Addr]string) string {
	kind := "A"
	if a.Addr.Is6() {
		kind = "AAAA"
	}
	record := fmt.Sprintf("the %s record of %s points to %s", kind, name, a.Addr)

	host, ours := hosts[a.Addr]
	switch {
	case a.Outcome == Passed:
		return ""
	case ours && a.Outcome == Foreign:
		return fmt.Sprintf("%s (%s), where another program answers on port 80: stop that, or move it to another port", record, host)
	case ours:
		return fmt.Sprintf("%s (%s), where port 80 is closed: open it in the firewall, and see `minictl doctor %s`", record, host, name)
	case a.Outcome == Foreign:
		return record + ", which is no host of the cluster, and another server answers there: correct or remove the record"
	}
	return record + ", which is no host of the cluster as far as it knows: correct or remove the record or, if a router has that " +
		"address, forward its port 80"
}

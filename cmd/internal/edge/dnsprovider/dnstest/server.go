// Package dnstest provides a name server on loopback for the tests of the packages that change DNS records.
package dnstest

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	// Key is the TSIG key that the server takes updates with.
	Key = "hmac-sha256:acme:" + keySecret
	// WrongKey has the name of Key, and another secret.
	WrongKey = "hmac-sha256:acme:d3Jvbmctd3Jvbmc="

	keySecret = "dHVsaXAtdHVsaXAtdHVsaXA="
)

// Server is both a resolver and the primary server of the zones whose SOA record it has. It speaks only TCP.
type Server struct {
	Addr string

	t       *testing.T
	mu      sync.Mutex
	records []dns.RR
}

// Start returns a server with the zones, each of which has the name server ns1.test at 192.0.2.1.
func Start(t *testing.T, zones ...string) *Server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	s := &Server{t: t, Addr: listener.Addr().String()}
	s.Add("ns1.test A 192.0.2.1")
	for _, zone := range zones {
		s.Add(zone+" SOA ns1.test root.test 1 1 1 1 1", zone+" NS ns1.test")
	}

	server := &dns.Server{
		Listener:      listener,
		Handler:       s,
		TsigSecret:    map[string]string{"acme.": keySecret},
		MsgAcceptFunc: func(dns.Header) dns.MsgAcceptAction { return dns.MsgAccept },
	}
	go func() { _ = server.ActivateAndServe() }()
	return s
}

// Domain returns the settings for a domain at this server, with its key in the secret "tsig".
func (s *Server) Domain(name string) api.DNSDomain {
	return api.DNSDomain{Name: name, Provider: api.DNSProviderRFC2136, Secret: "tsig", Server: s.Addr, Resolver: s.Addr}
}

// Dial connects to this server, whatever the address.
func (s *Server) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", s.Addr)
}

// Add adds records, given as lines of a zone file.
func (s *Server) Add(lines ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, line := range lines {
		record, err := dns.NewRR(line)
		if err != nil {
			s.t.Fatal(err)
		}
		s.records = append(s.records, record)
	}
}

// TXT returns the values of all TXT records.
func (s *Server) TXT() (values []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, record := range s.records {
		if txt, ok := record.(*dns.TXT); ok {
			values = append(values, txt.Txt...)
		}
	}
	return values
}

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, request *dns.Msg) {
	s.mu.Lock()
	defer s.mu.Unlock()

	response := new(dns.Msg).SetReply(request)
	found := s.find(request.Question[0])
	switch {
	case request.Opcode == dns.OpcodeQuery && (request.IsTsig() == nil || w.TsigStatus() == nil):
		response.Authoritative = true
		response.Answer = found
		if len(found) == 0 {
			response.Ns = s.closestSOA(request.Question[0].Name)
		}
	case request.IsTsig() == nil || w.TsigStatus() != nil:
		response.Rcode = dns.RcodeRefused
	case len(found) == 0:
		response.Rcode = dns.RcodeNotAuth
	case len(request.Answer) > 0 && !s.hasName(request.Answer[0].Header().Name): // the prerequisite "name is in use"
		response.Rcode = dns.RcodeNameError
	default:
		s.update(request.Ns)
	}
	_ = w.WriteMsg(response) // fails only if the client is gone
}

// closestSOA returns the SOA record of the zone that has a name, with which a server denies that name's records.
func (s *Server) closestSOA(name string) []dns.RR {
	for ; name != ""; _, name, _ = strings.Cut(name, ".") {
		for _, record := range s.records {
			if record.Header().Name == name && record.Header().Rrtype == dns.TypeSOA {
				return []dns.RR{record}
			}
		}
	}
	return nil
}

func (s *Server) hasName(name string) bool {
	return slices.ContainsFunc(s.records, func(r dns.RR) bool { return r.Header().Name == name })
}

// find returns the name's records or, if it has none of any type, those of its wildcard.
func (s *Server) find(question dns.Question) (found []dns.RR) {
	owner := question.Name
	if !s.hasName(owner) {
		_, parent, _ := strings.Cut(owner, ".")
		owner = "*." + parent
	}
	for _, record := range s.records {
		isOfType := record.Header().Rrtype == question.Qtype || record.Header().Rrtype == dns.TypeCNAME
		if record.Header().Name == owner && isOfType {
			record = dns.Copy(record)
			record.Header().Name = question.Name
			found = append(found, record)
		}
	}
	return found
}

func (s *Server) update(changes []dns.RR) {
	for _, change := range changes {
		isRemoval := change.Header().Class == dns.ClassNONE
		change.Header().Class = dns.ClassINET
		s.records = slices.DeleteFunc(s.records, func(r dns.RR) bool { return dns.IsDuplicate(r, change) })
		if !isRemoval {
			s.records = append(s.records, change)
		}
	}
}

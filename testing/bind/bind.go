// Package bind runs BIND as a primary and a secondary name server in a lab, for the tests of its sibling directories.
// `make test-deps` unpacks it.
package bind

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/testing/lab"
)

// options makes a server a resolver too. It has its own root zone, so it never asks another server.
const options = `
options {
	directory %q; pid-file none; session-keyfile none; listen-on-v6 { none; };
	allow-recursion { any; }; allow-transfer { any; }; dnssec-validation no; empty-zones-enable no; max-cache-size 2m;
	notify explicit; notify-delay 1;
};
controls { };
zone "." { type primary; file "root.zone"; };
`

const zoneHeader = "$TTL 5\n@ SOA ns1.test. root.test. 1 60 60 600 0\n@ NS ns1.test.\n@ NS ns2.test.\n"

// Servers are the machines ns1.test and ns2.test. The secondary learns of a change up to a second late.
type Servers struct {
	Primary, Secondary *lab.Host
	// KeyFile holds the TSIG key that may change TXT, A and AAAA records. WrongKeyFile holds another key with the same name.
	KeyFile, WrongKeyFile string

	t *testing.T
}

// Start serves the zones, which are given as the lines of their files without SOA and NS records.
func Start(t *testing.T, l *lab.Lab, zones map[string]string) *Servers {
	t.Helper()
	s := &Servers{t: t, Primary: l.Client("ns1"), Secondary: l.Client("ns2")}
	s.KeyFile = s.write(s.Primary, "acme.key", s.Primary.MustRun(s.command("tsig-keygen", "acme")...))
	s.WrongKeyFile = s.write(s.Primary, "wrong.key", s.Primary.MustRun(s.command("tsig-keygen", "acme")...))

	primary := fmt.Sprintf("include %q;\n", s.KeyFile)
	secondary := ""
	for zone, records := range zones {
		file := s.write(s.Primary, zone+".zone", zoneHeader+records+"\n")
		primary += fmt.Sprintf("zone %q { type primary; file %q; also-notify { %s; }; update-policy { grant acme zonesub TXT A AAAA; }; };\n",
			zone, file, s.Secondary.Addr())
		secondary += fmt.Sprintf("zone %q { type secondary; primaries { %s; }; };\n", zone, s.Primary.Addr())
	}

	start := func(host *lab.Host, config string) {
		s.write(host, "root.zone", fmt.Sprintf("%sns1.test. A %s\nns2.test. A %s\n", zoneHeader, s.Primary.Addr(), s.Secondary.Addr()))
		file := s.write(host, "named.conf", fmt.Sprintf(options, host.Dir())+config)
		named := host.Start(s.command("named", "-g", "-n", "1", "-c", file)...)
		for zone := range zones {
			l.Eventually(time.Minute, func() error {
				if _, err := TXT(host, zone); err != nil {
					return fmt.Errorf("%w\n%s", err, named.Output())
				}
				return nil
			})
		}
	}
	start(s.Primary, primary)
	start(s.Secondary, secondary)
	return s
}

// resolverOptions makes a server a caching resolver, which asks only the secondary.
const resolverOptions = `
options {
	directory %q; pid-file none; session-keyfile none; listen-on-v6 { none; };
	allow-recursion { any; }; dnssec-validation no; empty-zones-enable no; max-cache-size 2m; prefetch 0;
	forward only; forwarders { %s; };
};
controls { };
`

// StartResolver boots the machine "resolver", which caches the servers' answers as a visitor's provider does. It returns once that
// can resolve the name.
func (s *Servers) StartResolver(l *lab.Lab, name string) *lab.Host {
	s.t.Helper()
	host := l.Client("resolver")
	file := s.write(host, "named.conf", fmt.Sprintf(resolverOptions, host.Dir(), s.Secondary.Addr()))
	named := host.Start(s.command("named", "-g", "-n", "1", "-c", file)...)
	l.Eventually(time.Minute, func() error {
		if _, err := Addresses(host, name); err != nil {
			return fmt.Errorf("%w\n%s", err, named.Output())
		}
		return nil
	})
	return host
}

// Addresses asks a server for a name's A records, and returns them sorted.
func Addresses(server *lab.Host, name string) (addrs []netip.Addr, err error) {
	var response *dns.Msg
	err = server.Do(func() (err error) {
		client := dns.Client{Net: "tcp", Timeout: time.Minute}
		response, _, err = client.Exchange(new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA), netip.AddrPortFrom(server.Addr(), 53).String())
		return err
	})
	if err != nil {
		return nil, err
	}
	if response.Rcode != dns.RcodeSuccess && response.Rcode != dns.RcodeNameError {
		return nil, fmt.Errorf("%s answers %s for %s", server.Name(), dns.RcodeToString[response.Rcode], name)
	}

	for _, record := range response.Answer {
		if a, isAddress := record.(*dns.A); isAddress {
			addrs = append(addrs, netip.MustParseAddr(a.A.String()))
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs, nil
}

// Serial returns a zone's serial number on the primary, which grows with each update that changes anything.
func (s *Servers) Serial(zone string) uint32 {
	s.t.Helper()
	var response *dns.Msg
	err := s.Primary.Do(func() (err error) {
		client := dns.Client{Net: "tcp", Timeout: time.Minute}
		response, _, err = client.Exchange(new(dns.Msg).SetQuestion(dns.Fqdn(zone), dns.TypeSOA), netip.AddrPortFrom(s.Primary.Addr(), 53).String())
		return err
	})
	if err != nil || len(response.Answer) == 0 {
		s.t.Fatalf("no SOA record of %s: %v", zone, err)
	}
	return response.Answer[0].(*dns.SOA).Serial
}

// TXT transfers a zone from one of the servers, and returns its TXT records.
func TXT(server *lab.Host, zone string) (records []string, err error) {
	var parts chan *dns.Envelope
	err = server.Do(func() (err error) {
		parts, err = new(dns.Transfer).In(new(dns.Msg).SetAxfr(dns.Fqdn(zone)), netip.AddrPortFrom(server.Addr(), 53).String())
		return err
	})
	if err != nil {
		return nil, err
	}

	for part := range parts {
		err = part.Error
		for _, record := range part.RR {
			if record.Header().Rrtype == dns.TypeTXT {
				records = append(records, record.String())
			}
		}
	}
	return records, err
}

func (s *Servers) command(program string, args ...string) []string {
	s.t.Helper()
	path, err := filepath.Abs("../../bin/bind/" + program)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		s.t.Fatalf("no %s: run make test-deps: %v", program, err)
	}
	return append([]string{"env", "LD_LIBRARY_PATH=" + filepath.Dir(path), path}, args...)
}

func (s *Servers) write(host *lab.Host, name, content string) (path string) {
	s.t.Helper()
	path = filepath.Join(host.Dir(), name)
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		s.t.Fatal(err)
	}
	return path
}

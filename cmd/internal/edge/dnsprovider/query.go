package dnsprovider

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
)

// queryTimeout limits one query over one transport.
const queryTimeout = 3 * time.Second

// resolver looks names up through recursive name servers.
type resolver struct {
	client  *Client
	servers []string // HOST:PORT
}

// resolverFor returns the domain's own resolver, or else this host's.
func (c *Client) resolverFor(domain api.DNSDomain) resolver {
	if domain.Resolver != "" {
		return resolver{client: c, servers: []string{domain.Resolver}}
	}

	r := resolver{client: c}
	if config, err := dns.ClientConfigFromFile("/etc/resolv.conf"); err == nil {
		for _, server := range config.Servers {
			r.servers = append(r.servers, net.JoinHostPort(server, config.Port))
		}
	}
	return r
}

// lookup returns the records of one type that belong to the name itself. A name that does not exist has none.
func (r resolver) lookup(ctx context.Context, name string, recordType uint16) ([]dns.RR, error) {
	cause := "/etc/resolv.conf names no server"
	for _, server := range r.servers {
		response, err := r.client.query(ctx, new(dns.Msg).SetQuestion(dns.Fqdn(name), recordType), server)
		if err != nil {
			cause = server + ": " + describe(err)
			continue
		}

		var records []dns.RR
		for _, record := range response.Answer {
			if header := record.Header(); header.Rrtype == recordType && trimDot(header.Name) == name {
				records = append(records, record)
			}
		}
		return records, nil
	}
	return nil, fmt.Errorf("cannot look up %s (%s)", name, cause)
}

// query asks one server over UDP and, if that fails, over TCP. NXDOMAIN is no error.
func (c *Client) query(ctx context.Context, question *dns.Msg, server string) (*dns.Msg, error) {
	response, err := c.exchange(ctx, &dns.Client{Net: "udp", Timeout: queryTimeout}, question, server)
	if err != nil || response.Truncated {
		response, err = c.exchange(ctx, &dns.Client{Net: "tcp", Timeout: queryTimeout}, question, server)
	}
	if err != nil {
		return nil, err
	}
	if response.Rcode != dns.RcodeSuccess && response.Rcode != dns.RcodeNameError {
		return nil, errors.New(dns.RcodeToString[response.Rcode])
	}
	return response, nil
}

// exchange sends one message on a new connection. It may return both a response and an error.
func (c *Client) exchange(ctx context.Context, client *dns.Client, message *dns.Msg, server string) (*dns.Msg, error) {
	dial := c.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: client.Timeout}).DialContext
	}
	conn, err := dial(ctx, client.Net, server)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	// The library heeds a context's deadline, but not its cancellation.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	response, _, err := client.ExchangeWithConnContext(ctx, message, &dns.Conn{Conn: conn})
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return response, err
}

// trimDot returns a name in lower case and without its final dot.
func trimDot(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

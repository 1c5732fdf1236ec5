package dnsprovider

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"
)

// tsigFudge is by how many seconds the name server's clock may differ, as RFC 8945 recommends.
const tsigFudge = 300

var errZoneNotServed = errors.New("it does not serve the zone")

// rfc2136 is the provider that sends signed dynamic updates to a name server.
type rfc2136 struct {
	client *Client
	server string
	key    tsigKey
}

// AppendRecords implements libdns.RecordAppender.
func (p rfc2136) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	update := new(dns.Msg).SetUpdate(zone)
	update.Insert(toTXT(zone, records))
	_, err := p.send(ctx, zone, update)
	return records, err
}

// DeleteRecords implements libdns.RecordDeleter.
func (p rfc2136) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	update := new(dns.Msg).SetUpdate(zone)
	update.Remove(toTXT(zone, records))
	_, err := p.send(ctx, zone, update)
	return records, err
}

func toTXT(zone string, records []libdns.Record) []dns.RR {
	var converted []dns.RR
	for _, record := range records {
		rr := record.RR()
		header := dns.RR_Header{Name: libdns.AbsoluteName(rr.Name, zone), Rrtype: dns.TypeTXT, Ttl: uint32(rr.TTL.Seconds())}
		converted = append(converted, &dns.TXT{Hdr: header, Txt: []string{rr.Data}})
	}
	return converted
}

// readAddresses asks the server that takes the updates. The queries are signed, because the key may select a view.
func (p rfc2136) readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error) {
	found := map[string]Addresses{}
	wildcards := map[string]Addresses{} // by the name above them
	for _, name := range names {
		addresses, err := p.queryAddresses(ctx, zone, name)
		if err != nil {
			return nil, err
		}

		// An answer can be a wildcard's only if an unused name gets the same.
		_, parent, _ := strings.Cut(name, ".")
		if len(addresses.Addrs) > 0 && name != zone && !strings.HasPrefix(name, "*.") {
			if _, isKnown := wildcards[parent]; !isKnown {
				if wildcards[parent], err = p.queryAddresses(ctx, zone, unusedLabel+"."+parent); err != nil {
					return nil, err
				}
			}
		}
		if len(addresses.Addrs) > 0 && slices.Equal(addresses.Addrs, wildcards[parent].Addrs) && !strings.HasPrefix(name, "*.") {
			if addresses.Inherited, err = p.isUnused(ctx, zone, name); err != nil {
				return nil, err
			}
		}
		found[name] = addresses
	}
	return found, nil
}

// isUnused reports whether a name has no records of its own. It sends an update that has only a prerequisite, for which wildcards
// do not count.
func (p rfc2136) isUnused(ctx context.Context, zone, name string) (bool, error) {
	check := new(dns.Msg).SetUpdate(dns.Fqdn(zone))
	check.NameUsed([]dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: dns.Fqdn(name)}}})
	response, err := p.send(ctx, zone, check)
	return err == nil && response.Rcode == dns.RcodeNameError, err
}

func (p rfc2136) queryAddresses(ctx context.Context, zone, name string) (addresses Addresses, err error) {
	for _, recordType := range []uint16{dns.TypeA, dns.TypeAAAA} {
		query := new(dns.Msg).SetQuestion(dns.Fqdn(name), recordType)
		query.RecursionDesired = false
		response, err := p.send(ctx, zone, query)
		if err != nil {
			return addresses, err
		}

		for _, record := range slices.Concat(response.Answer, response.Ns) {
			owner := trimDot(record.Header().Name)
			if cname, isAlias := record.(*dns.CNAME); isAlias && owner == name {
				return Addresses{Alias: trimDot(cname.Target)}, nil
			}
			if ns, isServer := record.(*dns.NS); isServer && owner != zone && dns.IsSubDomain(zone, owner) {
				return Addresses{Alias: describeDelegation(ns.Ns)}, nil
			}
		}
		if !response.Authoritative || isFromParent(response, zone) {
			return addresses, fmt.Errorf("%w %s", errZoneNotServed, zone)
		}

		addresses.Addrs = append(addresses.Addrs, addrsOf(response.Answer)...)
		for _, record := range response.Answer {
			addresses.TTL = max(addresses.TTL, time.Duration(record.Header().Ttl)*time.Second)
		}
	}
	return addresses, nil
}

// isFromParent reports whether a response denies a name on behalf of a zone above the given one.
func isFromParent(response *dns.Msg, zone string) bool {
	return slices.ContainsFunc(response.Ns, func(record dns.RR) bool {
		_, isSOA := record.(*dns.SOA)
		return isSOA && !dns.IsSubDomain(dns.Fqdn(zone), record.Header().Name)
	})
}

// writeAddresses sends one update, which the server applies as a whole. It adds all wanted records, which also sets their TTL.
func (p rfc2136) writeAddresses(ctx context.Context, zone string, change Change) error {
	toRecords := func(addrs []netip.Addr) (records []dns.RR) {
		for _, addr := range addrs {
			header := dns.RR_Header{Name: dns.Fqdn(change.Name), Rrtype: dns.TypeA, Ttl: uint32(change.TTL.Seconds())}
			if addr.Is4() {
				records = append(records, &dns.A{Hdr: header, A: addr.AsSlice()})
			} else {
				header.Rrtype = dns.TypeAAAA
				records = append(records, &dns.AAAA{Hdr: header, AAAA: addr.AsSlice()})
			}
		}
		return records
	}

	update := new(dns.Msg).SetUpdate(dns.Fqdn(zone))
	update.Insert(toRecords(change.Wanted))
	update.Remove(toRecords(change.removed()))
	_, err := p.send(ctx, zone, update)
	return err
}

// send signs and sends a query or an update.
func (p rfc2136) send(ctx context.Context, zone string, message *dns.Msg) (*dns.Msg, error) {
	message.SetTsig(p.key.name, p.key.algorithm, tsigFudge, time.Now().Unix())
	client := &dns.Client{Net: "tcp", Timeout: changeTimeout, TsigSecret: map[string]string{p.key.name: p.key.secret}}

	// A refusal comes with an error too if its signature is missing, but says more than that error.
	response, err := p.client.exchange(ctx, client, message, p.server)
	if response == nil || response.Rcode == dns.RcodeSuccess || response.Rcode == dns.RcodeNameError {
		return response, err
	}
	return nil, refusalError(zone, response)
}

// refusalError says why a server has refused a request. Servers use the same codes for a zone that they lack and for a wrong key,
// but they sign the response only if the key is right.
func refusalError(zone string, response *dns.Msg) error {
	code, signature := response.Rcode, response.IsTsig()
	if signature != nil && signature.Error != 0 {
		code = int(signature.Error)
	}

	isQuery, isSigned := response.Opcode == dns.OpcodeQuery, signature != nil
	switch {
	case code == dns.RcodeNotAuth && (isSigned || !isQuery):
		return fmt.Errorf("NOTAUTH: %w %s", errZoneNotServed, trimDot(zone))
	case code == dns.RcodeRefused && isSigned && isQuery:
		return fmt.Errorf("REFUSED: %w %s, or not to this key", errZoneNotServed, trimDot(zone))
	}

	meanings := map[int]string{
		dns.RcodeBadKey:  "it knows no key with this name and algorithm",
		dns.RcodeBadSig:  "the key's secret is wrong",
		dns.RcodeBadTime: "its clock differs from the manager's by over five minutes",
		dns.RcodeRefused: "its policy does not allow that",
	}
	return fmt.Errorf("%s: %s", dns.RcodeToString[code], cmp.Or(meanings[code], "see its log"))
}

// tsigKey signs updates. Its name and algorithm have a final dot, and its secret is in base64.
type tsigKey struct{ name, algorithm, secret string }

var (
	commentLinePattern = regexp.MustCompile(`(?m)^\s*(#|//).*$`)
	keyClausePattern   = regexp.MustCompile(`^key\s+"?([^"\s{]+)"?\s*\{([^{}]*)\}\s*;?$`)
	keyFieldPattern    = regexp.MustCompile(`(algorithm|secret)\s+"?([^";]*)"?\s*;`)
	keyLinePattern     = regexp.MustCompile(`^(?:([^:\s]+):)?([^:\s]+):([^:\s]+)$`)
)

// parseTSIGKey reads a key clause as BIND's tsig-keygen writes it, or [ALGORITHM:]NAME:SECRET as nsupdate -y takes it.
func parseTSIGKey(text string) (tsigKey, error) {
	text = strings.TrimSpace(commentLinePattern.ReplaceAllString(text, ""))

	var key tsigKey
	if line := keyLinePattern.FindStringSubmatch(text); line != nil {
		key = tsigKey{algorithm: line[1], name: line[2], secret: line[3]}
	} else if clause := keyClausePattern.FindStringSubmatch(text); clause != nil {
		fields := map[string]string{}
		for _, field := range keyFieldPattern.FindAllStringSubmatch(clause[2], -1) {
			fields[field[1]] = strings.Join(strings.Fields(field[2]), "")
		}
		key = tsigKey{name: clause[1], algorithm: fields["algorithm"], secret: fields["secret"]}
	}
	if _, isName := dns.IsDomainName(key.name); !isName {
		return tsigKey{}, errors.New("it must hold one TSIG key, as tsig-keygen writes it or as ALGORITHM:NAME:SECRET")
	}

	key.name = dns.CanonicalName(key.name)
	key.algorithm = dns.CanonicalName(cmp.Or(key.algorithm, dns.HmacSHA256))
	if !slices.Contains([]string{dns.HmacSHA1, dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}, key.algorithm) {
		return tsigKey{}, errors.New("the key's algorithm must be hmac-sha1, -sha224, -sha256, -sha384 or -sha512")
	}
	if raw, err := base64.StdEncoding.DecodeString(key.secret); err != nil || len(raw) == 0 {
		return tsigKey{}, errors.New("the key's secret is missing, or is not in base64")
	}
	return key, nil
}

package dnsprovider

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/libdns/ovh"
	"github.com/miekg/dns"
	ovhapi "github.com/ovh/go-ovh/ovh"
)

// ovhProvider uses the library for TXT records, and OVH's own client for addresses. The library needs a request for each record to list
// a zone, and cannot change a TTL.
type ovhProvider struct {
	*ovh.Provider
	client *ovhapi.Client
}

// ovhSecretPattern names the regions, because OVH's client would take any URL in their place.
var ovhSecretPattern = regexp.MustCompile(`^(ovh-eu|ovh-ca|ovh-us)\s+([\w-]{8,})\s+([\w-]{8,})\s+([\w-]{8,})$`)

func newOVHProvider(secret string) (p ovhProvider, credential string, err error) {
	match := ovhSecretPattern.FindStringSubmatch(secret)
	if match == nil {
		return p, "", errors.New("it must hold four words: ovh-eu, ovh-ca or ovh-us, the application key, the application secret " +
			"and the consumer key, each as long as OVH issues it")
	}
	library := &ovh.Provider{Endpoint: match[1], ApplicationKey: match[2], ApplicationSecret: match[3], ConsumerKey: match[4]}

	client, err := ovhapi.NewClient(library.Endpoint, library.ApplicationKey, library.ApplicationSecret, library.ConsumerKey)
	if err != nil {
		return p, "", err
	}
	client.Timeout = changeTimeout // its request for OVH's time takes no context

	// The application secret only signs the requests, so no response can show it.
	return ovhProvider{Provider: library, client: client}, library.ConsumerKey, nil
}

// ovhRecord is a record in OVH's API. The zone's own name is empty.
type ovhRecord struct {
	Type   string `json:"fieldType,omitempty"`
	Name   string `json:"subDomain"`
	Target string `json:"target"`
	TTL    int    `json:"ttl"`
}

func ovhZonePath(zone string) string { return "/domain/zone/" + url.PathEscape(zone) }

// readAddresses reads the zone's file, which takes one request.
func (p ovhProvider) readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error) {
	var file string
	if err := p.client.GetWithContext(ctx, ovhZonePath(zone)+"/export", &file); err != nil {
		return nil, err
	}

	all := listing{}
	parser := dns.NewZoneParser(strings.NewReader(file+"\n"), zone+".", "")
	for record, ok := parser.Next(); ok; record, ok = parser.Next() {
		header := record.Header()
		value := strings.TrimPrefix(record.String(), header.String())
		all.add(header.Name, listedRecord{kind: dns.TypeToString[header.Rrtype], value: value, ttl: time.Duration(header.Ttl) * time.Second})
	}
	if err := parser.Err(); err != nil {
		return nil, err
	}
	return all.lookUp(zone, names), nil
}

// writeAddresses adds before it removes, so that the name always has an address.
func (p ovhProvider) writeAddresses(ctx context.Context, zone string, change Change) error {
	name := libdns.RelativeName(change.Name, zone)
	if name == "@" {
		name = ""
	}

	for recordType, addrs := range byType(change.added()) {
		for _, addr := range addrs {
			record := ovhRecord{Type: recordType, Name: name, Target: addr.String(), TTL: int(change.TTL.Seconds())}
			if err := p.client.PostWithContext(ctx, ovhZonePath(zone)+"/record", record, nil); err != nil {
				return err
			}
		}
	}

	removed := byType(change.removed())
	for recordType := range byType(change.Found.Addrs) {
		if len(removed[recordType]) == 0 && !change.changesTTL(recordType) {
			continue
		}
		if err := p.updateRecords(ctx, zone, name, recordType, change); err != nil {
			return err
		}
	}
	return p.publish(ctx, zone)
}

// updateRecords deletes a name's records of one type that the change removes, and gives the others its TTL.
func (p ovhProvider) updateRecords(ctx context.Context, zone, name, recordType string, change Change) error {
	var ids []int64
	filter := url.Values{"fieldType": {recordType}, "subDomain": {name}}
	if err := p.client.GetWithContext(ctx, ovhZonePath(zone)+"/record?"+filter.Encode(), &ids); err != nil {
		return err
	}

	ttl := int(change.TTL.Seconds())
	for _, id := range ids {
		path := fmt.Sprintf("%s/record/%d", ovhZonePath(zone), id)
		var record ovhRecord
		err := p.client.GetWithContext(ctx, path, &record)
		if err != nil {
			return err
		}

		addr, _ := netip.ParseAddr(record.Target)
		switch {
		case !strings.EqualFold(record.Name, name): // the filter is a pattern, and an empty one matches all names
		case slices.Contains(change.removed(), addr):
			err = p.client.DeleteWithContext(ctx, path, nil)
		case record.TTL != ttl:
			err = p.client.PutWithContext(ctx, path, ovhRecord{Name: name, Target: record.Target, TTL: ttl}, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// publish implements publisher.
func (p ovhProvider) publish(ctx context.Context, zone string) error {
	return p.client.PostWithContext(ctx, ovhZonePath(zone)+"/refresh", nil, nil)
}

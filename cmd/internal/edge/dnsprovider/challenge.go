package dnsprovider

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"

	"github.com/libdns/libdns"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Record is the TXT record of one challenge. Names have no final dot.
type Record struct {
	Name   string
	Value  string
	Zones  []string      // the zones that the provider may know the name in, the most likely first
	Domain api.DNSDomain // the provider
}

// Add creates the record beside the name's other values, and returns its zone. secret is the content of the domain's secret.
func (c *Client) Add(ctx context.Context, record Record, secret []byte) (zone string, err error) {
	return c.change(ctx, "add", provider.AppendRecords, record, secret)
}

// Remove deletes the record, if it exists.
func (c *Client) Remove(ctx context.Context, record Record, secret []byte) error {
	_, err := c.change(ctx, "remove", provider.DeleteRecords, record, secret)
	return err
}

// Check tries a provider and its secret, by adding and removing the record with a random value.
func (c *Client) Check(ctx context.Context, record Record, secret []byte) error {
	record.Value = "minictl-check-" + rand.Text()
	if _, err := c.Add(ctx, record, secret); err != nil {
		return err
	}
	return c.Remove(context.WithoutCancel(ctx), record, secret)
}

// Reserve waits for the caller's turn if the record's provider holds only one value at a time. The caller keeps the
// reservation from Add until the CA has validated, and during Remove.
func (c *Client) Reserve(ctx context.Context, record Record) (release func(), err error) {
	if !traitsOf(record.Domain.Provider).holdsOneValue {
		return func() {}, nil
	}
	return c.reservations.lock(ctx, record.Domain)
}

// operation is a method of provider.
type operation func(provider, context.Context, string, []libdns.Record) ([]libdns.Record, error)

// change applies op in the first of the record's zones in which the provider accepts it.
func (c *Client) change(ctx context.Context, verb string, op operation, record Record, secret []byte) (zone string, err error) {
	domain := record.Domain
	p, credential, err := c.newProvider(domain, secret)
	if err != nil {
		return "", explainSecret(domain, err)
	}

	unlock, err := c.changes.lock(ctx, domain)
	if err != nil {
		return "", err
	}
	defer unlock()

	var firstErr error
	for _, zone := range record.Zones {
		err := changeInZone(ctx, p, op, record, zone)
		if err == nil {
			return zone, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	action := verb + " the TXT record " + record.Name
	return "", explain(action, domain, credential, cmp.Or(firstErr, errors.New("it is in no zone")))
}

func changeInZone(ctx context.Context, p provider, op operation, record Record, zone string) error {
	txt := libdns.TXT{Name: libdns.RelativeName(record.Name, zone), Text: record.Value, TTL: traitsOf(record.Domain.Provider).ttl}
	return callProvider(ctx, func(ctx context.Context) error {
		_, err := op(p, ctx, zone+".", []libdns.Record{txt})
		return err
	})
}

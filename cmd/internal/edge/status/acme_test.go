package status

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider/dnstest"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestACMEOptions(t *testing.T) {
	f := newFixture(t, "*.a.test:80")
	ctx := t.Context()
	zone := dnstest.Start(t, "a.test")
	f.DNS.Dial = zone.Dial

	update := func(options *api.ACMEOptions) error {
		current, err := f.EdgeSettings(ctx)
		f.must(err)
		return f.EdgeUpdate(ctx, api.EdgeSettings{ACMEDirectory: "https://ca.test", ACME: options, Version: current.Version})
	}
	isStored := func() bool {
		_, exists, err := store.Get(ctx, f.Store, object.KeyACME, false)
		f.must(err)
		return exists
	}
	refused := func(options api.ACMEOptions, want string) {
		t.Helper()
		if err := update(&options); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), want) || isStored() {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	setKey := func(content string) {
		secret := object.Secret{ID: "s", Sealed: []byte(content)}
		secret.Spec.Name = "tsig"
		f.must(store.PutJSON(ctx, f.Store, nil, map[string]any{object.KeySecret + secret.ID: secret}))
	}

	f.must(update(&api.ACMEOptions{}))
	if r := f.route(); r.Pending || !strings.Contains(r.Certificate.Error, "--acme-dns-add a.test,") {
		t.Errorf("without a provider: %+v", r.Certificate)
	}

	options := api.ACMEOptions{DNS: []api.DNSDomain{zone.Domain("a.test")}}
	refused(options, "minictl secret create")
	setKey(dnstest.WrongKey)
	refused(options, "check that secret tsig holds")
	refused(api.ACMEOptions{DNS: []api.DNSDomain{zone.Domain("a.test"), zone.Domain("*.A.test")}}, "listed twice")
	refused(api.ACMEOptions{EABKeyID: "kid"}, "KEYID,secret=SECRET")
	refused(api.ACMEOptions{EABKeyID: "kid", EABSecret: "tsig"}, "only the HMAC key")
	refused(api.ACMEOptions{Profile: "a\nb"}, "--acme-profile")

	setKey(dnstest.Key)
	f.must(update(&options))
	f.must(f.TryACMESecret(ctx, "tsig", []byte(dnstest.Key)))
	f.must(f.TryACMESecret(ctx, "other", []byte(dnstest.WrongKey)))
	if f.TryACMESecret(ctx, "tsig", []byte(dnstest.WrongKey)) == nil {
		t.Error("a wrong key passes as the secret's new content")
	}
	if left := zone.TXT(); len(left) > 0 {
		t.Errorf("the checks have left %q", left)
	}

	// A provider that fails does not block other settings, and a client that knows no options leaves them alone.
	setKey(dnstest.WrongKey)
	f.must(update(&options))
	f.must(update(nil))
	if r := f.route(); !r.Pending || r.Certificate.DNSProvider != api.DNSProviderRFC2136 {
		t.Errorf("with a provider: %+v", r.Certificate)
	}

	f.must(update(&api.ACMEOptions{}))
	if isStored() {
		t.Error("empty options are stored")
	}
}

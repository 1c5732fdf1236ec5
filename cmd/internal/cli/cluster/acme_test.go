package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestACMEFlags(t *testing.T) {
	apply := func(args string, options *api.ACMEOptions) string {
		cmd := &cobra.Command{}
		flags := addEdgeFlags(cmd)
		if err := cmd.ParseFlags(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		settings := api.EdgeSettings{ACMEDirectory: "https://ca.test", ACME: options}
		err := flags.apply(&settings, "")
		return fmt.Sprintln(describeACME(settings), describeDNS(settings), err)
	}

	for args, want := range map[string]string{
		"--acme-directory https://ca.test":                        "external account kid, with the profile brief.",
		"--acme-directory https://new.test":                       "from https://new.test. Names in a.test",
		"--acme-directory https://new.test --acme-eab 2,secret=s": "external account 2.",
		"--acme-eab=":            "ca.test, with the profile brief.",
		"--acme-dns-rm A.test":   "All names get HTTP challenges.",
		"--acme-dns-rm x.a.test": "x.a.test is not among",
		"--acme-dns-add a.test,provider=cloudflare,secret=new": "brief. Names in a.test get DNS challenges, through cloudflare with secret new. <nil>",
	} {
		options := &api.ACMEOptions{DNS: []api.DNSDomain{{Name: "a.test"}}, EABKeyID: "kid", EABSecret: "eab", Profile: "brief"}
		if got := apply(args, options); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}

}

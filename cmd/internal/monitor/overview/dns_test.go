package overview

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// With a certificate from a DNS challenge, nothing else would show that visitors cannot find the site.
func TestNameWithoutRecordsIsAProblem(t *testing.T) {
	var domain api.DNSDomainStatus
	domain.Names = map[string]api.DNSNameStatus{"shop.a.test": {State: api.DNSKept}, "api.eu.a.test": {State: api.DNSTooDeep}}
	v := View{DNS: api.DNSStatus{Domains: []api.DNSDomainStatus{domain}, HasTrustedProxies: true}}

	var found []api.Finding
	findDNSFaults(v, func(f api.Finding) { found = append(found, f) })
	if len(found) != 1 || !problem.DNSTooDeep.Is(found[0]) || !found[0].IsProblem() || !strings.Contains(found[0].Cause, "add an A record") {
		t.Errorf("the findings are %+v", found)
	}
}

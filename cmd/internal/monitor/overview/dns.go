package overview

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func (o *Overview) readDNS(ctx context.Context, status api.ClusterStatus) (api.DNSStatus, error) {
	if o.cfg.DNS == nil || status.State != "cluster" {
		return api.DNSStatus{}, nil
	}
	return o.cfg.DNS(ctx)
}

// adviseOnRecords returns the sentences that name a dead host's records, if nobody but the operator will remove them.
func (v View) adviseOnRecords(h Host) string {
	hasLeader := v.Status.Leader != "" || v.Status.Store != ""
	advice := v.DNS.RecordAdvice(h.ID, hasLeader)
	if advice == "" {
		return ""
	}
	return " " + sentence(advice) + " Visitors who get that address wait in vain."
}

// findDNSFaults finds what keeps the routes' DNS records from following the hosts.
func findDNSFaults(v View, add func(api.Finding)) {
	for _, domain := range v.DNS.Domains {
		switch {
		case domain.Rehearsal:
			continue
		case domain.Restored:
			cause := "This cluster was restored, and does not change the DNS records of " + domain.Name + ". " +
				"Take them over once the original is switched off."
			add(problem.DNSNotTakenOver.New(domain.Name, api.Finding{Cause: cause}))
			continue
		case domain.Error != "":
			add(problem.DNSProviderFails.New(domain.Name, api.Finding{Cause: sentence(domain.Error)}))
		}

		findDomainWithoutHost(domain, add)
		for _, name := range slices.Sorted(maps.Keys(domain.Names)) {
			f := api.Finding{Cause: "DNS of " + name + ": " + domain.Trouble(name) + "."}
			switch state := domain.Names[name].State; {
			case state == api.DNSTooDeep && domain.Error == "":
				add(problem.DNSTooDeep.New(name, f))
			case state == api.DNSElsewhere || state == api.DNSShared:
				if v.DNS.HasTrustedProxies {
					f.Severity = api.SeverityNote // the name may point to that load balancer
				}
				add(problem.DNSElsewhere.New(name, f))
			}
		}
	}
}

func findDomainWithoutHost(domain api.DNSDomainStatus, add func(api.Finding)) {
	needsHost := false
	for _, name := range domain.Names {
		needsHost = needsHost || name.State != api.DNSElsewhere
	}

	var reasons []string
	for _, h := range domain.Hosts {
		if h.LeftOut == "" || h.Returning {
			return
		}
		reasons = append(reasons, h.Name+": "+h.LeftOut)
	}
	if needsHost && len(reasons) > 0 {
		add(problem.DNSNoHost.New(domain.Name, api.Finding{
			Cause: "No host can be put into the DNS records of " + domain.Name + " (" + strings.Join(reasons, "; ") + ").",
			Cure:  "minictl node update --label-add " + api.LabelPublicAddress + "=ADDRESS NODE",
		}))
	}
}

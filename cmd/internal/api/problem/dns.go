package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of the DNS records that follow the hosts.
var (
	DNSProviderFails = declare(Routes, Problem{
		Code:     "dns-provider-fails",
		Severity: api.SeverityError,
		Headline: "The DNS records of {domain} cannot be changed",
		Meaning:  "A dead host would stay in them. The leader tries again every minute.",
		Remedy:   "Correct what the provider's error names.",
		One:      "DNS records cannot be changed",
	})

	DNSNotTakenOver = declare(Routes, Problem{
		Code:     "dns-not-taken-over",
		Severity: api.SeverityWarning,
		Headline: "The DNS records of {domain} do not follow this cluster's hosts",
		Meaning:  "The cluster was restored from a backup, and the original may still serve the names.",
		Cure:     api.DNSTakeOverCommand,
		One:      "DNS records are not taken over",
	})

	DNSNoHost = declare(Routes, Problem{
		Code:     "dns-no-host",
		Severity: api.SeverityError,
		Headline: "No host can be put into the DNS records of {domain}",
		Meaning:  "None has a public address at which the other hosts reach ports 80 and 443. The records stay as they are.",
		Remedy:   "Open the ports, or give the hosts the label `" + api.LabelPublicAddress + "`.",
		One:      "no host for DNS records",
	})

	DNSElsewhere = declare(Routes, Problem{
		Code:     "dns-elsewhere",
		Severity: api.SeverityWarning,
		Headline: "{name} points elsewhere",
		Meaning:  "It has a record that is no host's, which minictl leaves alone. This is a note if the cluster trusts a load balancer.",
		Remedy:   "Delete the record, unless you mean to have it.",
		One:      "1 name points elsewhere",
		Many:     "%d names point elsewhere",
	})
)

package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of the DNS records that follow the hosts.
var (
	DNSProviderFails = declare(Routes, Problem{
		Code:     "dns-provider-fails",
		Severity: api.SeverityError,
		Headline: "The DNS records of {domain} cannot be changed",
		Meaning:  "A dead host would stay in them. The leader keeps trying.",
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

	DNSTooDeep = declare(Routes, Problem{
		Code:     "dns-too-deep",
		Severity: api.SeverityError,
		Headline: "{name} gets no DNS records",
		Meaning:  "Cloudflare would proxy it without a certificate.",
		Remedy:   "Use a name of one level, or create its first record yourself.",
		One:      "1 name without DNS records",
		Many:     "%d names without DNS records",
	})

	DNSElsewhere = declare(Routes, Problem{
		Code:     "dns-elsewhere",
		Severity: api.SeverityWarning,
		Headline: "{name} points elsewhere",
		Meaning:  "It has a record that is no host's, which minictl leaves alone. This is a note if the cluster trusts a load balancer.",
		Remedy:   "If you mean to have that record, you need do nothing.",
		One:      "1 name points elsewhere",
		Many:     "%d names point elsewhere",
	})
)

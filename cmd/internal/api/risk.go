package api

import (
	"fmt"
	"strings"
)

// HostRisk says what the failure of one host would interrupt. A service that other hosts go on serving is not listed.
type HostRisk struct {
	Host string `json:"Host"`
	// Stops names what would wait for the host: services and single replicas that are tied to it, and containers of no service.
	Stops []string `json:"Stops,omitempty"`
	// Moves names the services that would be down until they have started on another host.
	Moves []string `json:"Moves,omitempty"`
}

// How many hosts, and how many names for each, a short description has.
const (
	maxRiskHosts = 5
	maxRiskNames = 4
)

// DescribeRisks returns a sentence for each host. Unless full is set, they fit a few lines however large the cluster is.
func DescribeRisks(risks []HostRisk, full bool) (sentences []string) {
	for i, risk := range risks {
		rest := len(risks) - i
		if !full && i == maxRiskHosts && rest > 1 {
			return append(sentences, fmt.Sprintf("For %d more such hosts, see `minictl cluster status --no-trunc`.", rest))
		}

		var clauses []string
		if len(risk.Stops) > 0 {
			clauses = append(clauses, riskClause(risk.Stops, "stop", full))
		}
		if len(risk.Moves) > 0 {
			clauses = append(clauses, riskClause(risk.Moves, "restart", full)+" on another host")
		}
		sentences = append(sentences, fmt.Sprintf("If %s fails, %s.", risk.Host, strings.Join(clauses, "; ")))
	}
	return sentences
}

// riskClause returns a form such as "a stops" or "a, b and c stop".
func riskClause(names []string, verb string, full bool) string {
	if len(names) == 1 {
		return names[0] + " " + verb + "s"
	}

	first, last := names[:len(names)-1], names[len(names)-1]
	if !full && len(names) > maxRiskNames {
		first = names[:maxRiskNames-1]
		last = fmt.Sprintf("%d more", len(names)-len(first))
	}
	return strings.Join(first, ", ") + " and " + last + " " + verb
}

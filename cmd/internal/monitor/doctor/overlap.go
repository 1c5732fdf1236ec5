package doctor

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func (o Overlap) finding(host string) api.Finding {
	f := problem.SubnetOverlap.New(o.Network+" on "+host, api.Finding{Hosts: []string{host}, On: host})
	effect := "its containers cannot reach the machines there"

	switch o.Network {
	case "ingress":
		f.On, effect = "", host+" stays off the network, so "+api.OffIngress
		f.Advice, f.Cure = "A manager can give the network another subnet, which cuts the connections that hosts forward.", api.MoveIngress
	case api.EdgeNetwork:
		f.Advice = api.MoveEdge
	default:
		f.Advice = fmt.Sprintf("Recreate the network %s with another --subnet.", o.Network)
	}

	f.Cause = fmt.Sprintf("Network %s (%s) overlaps the route to %s on %s: %s.", o.Network, o.Subnet, o.Route, host, effect)
	return f
}

func (o Overlap) hostOffFinding(host string) api.Finding {
	return problem.HostOffNetwork.New(o.Network+" on "+host, api.Finding{
		Hosts: []string{host},
		Cause: fmt.Sprintf("Programs on %s do not reach the containers on %s (%s), and that host lacks the gateway's address, because it needs %s elsewhere.",
			host, o.Network, o.Subnet, o.Route),
		Advice: fmt.Sprintf("If they have to, recreate the network %s with another subnet.", o.Network),
	})
}

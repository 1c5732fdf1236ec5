package deploy

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// databaseOn names the database, broker or debugger that usually listens on a container's port, or returns "".
func databaseOn(port swarm.PortConfig) string {
	return map[uint32]string{
		1433: "SQL Server", 1521: "Oracle", 2379: "etcd", 3306: "MySQL", 5432: "PostgreSQL", 5672: "RabbitMQ", 5984: "CouchDB",
		6333: "Qdrant", 6379: "Redis", 6432: "PgBouncer", 7687: "Neo4j", 8086: "InfluxDB", 9042: "Cassandra", 9092: "Kafka",
		9200: "Elasticsearch", 9229: "Node's debugger", 11211: "Memcached", 26257: "CockroachDB", 27017: "MongoDB",
	}[port.TargetPort]
}

// describeNewPorts returns a line of the plan for each port, or range of ports, that a deploy opens.
func describeNewPorts(ports []api.OpenPort) (lines []string) {
	ports = slices.DeleteFunc(slices.Clone(ports), func(port api.OpenPort) bool { return !port.New })
	for len(ports) > 0 {
		count := 1
		for count < len(ports) && areConsecutive(ports[count-1], ports[count]) {
			count++
		}

		first := ports[0]
		where := "every host"
		if first.Address.IsValid() {
			where = first.Address.String()
		} else if first.PublishMode == swarm.PortConfigPublishModeHost {
			where = "each replica's host"
		}
		if first.Public.IsValid() {
			where += ", public at " + first.Public.String()
		}
		lines = append(lines, describePorts(first, count)+" on "+where)
		ports = ports[count:]
	}
	return lines
}

func areConsecutive(a, b api.OpenPort) bool {
	a.PublishedPort++
	a.TargetPort++
	return a == b
}

func describePorts(first api.OpenPort, count int) string {
	text := fmt.Sprint("port ", first.PublishedPort)
	if first.PublishedPort == 0 {
		text = fmt.Sprint("a free port for ", first.TargetPort)
	} else if count > 1 {
		text = fmt.Sprintf("ports %d-%d", first.PublishedPort, int(first.PublishedPort)+count-1)
	}
	if first.Protocol != network.TCP {
		text += "/" + string(first.Protocol)
	}
	return text + " of " + first.Service
}

// adviseOnPorts says how to close the ports that may be open by mistake. A database that is known to be public gets a warning in every
// deploy. A new one gets a warning anyway, because a host cannot see a cloud's public address that it does not advertise.
func adviseOnPorts(ports []api.OpenPort) (notes, warnings []string) {
	for _, port := range ports {
		database := databaseOn(port.PortConfig)
		isPublic := port.Public.IsValid()
		switch {
		case database != "" && isPublic:
			warnings = append(warnings, fmt.Sprintf("%s (%s) is open to the internet at %s.\n%s",
				describePorts(port, 1), database, port.Public, howToClose(port)))
		case database != "" && port.New:
			warnings = append(warnings, fmt.Sprintf("%s (%s) is open to all who reach the host, also by a cloud's public address.\n%s",
				describePorts(port, 1), database, howToClose(port)))
		case isPublic && port.New:
			notes = []string{"ufw does not close a published port. Your provider's firewall does, and so does 127.0.0.1: before the port"}
		}
	}
	return notes, warnings
}

func howToClose(port api.OpenPort) string {
	published := ""
	if port.PublishedPort != 0 {
		published = fmt.Sprint(port.PublishedPort)
	}
	return fmt.Sprintf("  ufw does not close it, but your provider's firewall does. Other services need no ports entry: remove it, or write\n"+
		"    ports: [\"127.0.0.1:%s:%d\"]", published, port.TargetPort)
}

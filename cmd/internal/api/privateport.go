package api

import (
	"cmp"
	"fmt"
	"net/netip"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// databaseOn names the database, broker or debugger that usually listens on a TCP port, or returns "".
func databaseOn(port uint32) string {
	return map[uint32]string{
		1433: "SQL Server", 1521: "Oracle", 2379: "etcd", 3306: "MySQL", 5432: "PostgreSQL", 5672: "RabbitMQ", 5984: "CouchDB",
		6333: "Qdrant", 6379: "Redis", 6432: "PgBouncer", 7687: "Neo4j", 8086: "InfluxDB", 9042: "Cassandra", 9092: "Kafka",
		9200: "Elasticsearch", 9229: "Node's debugger", 11211: "Memcached", 26257: "CockroachDB", 27017: "MongoDB",
	}[port]
}

// DatabaseOf names the database that a published port probably leads to, by the container's number or the host's, or returns "".
// UDP does not count, because the ranges of games and calls include these numbers.
func DatabaseOf(port swarm.PortConfig) string {
	if cmp.Or(port.Protocol, network.TCP) != network.TCP {
		return ""
	}
	return cmp.Or(databaseOn(port.TargetPort), databaseOn(port.PublishedPort))
}

// IsPrivateOnly decides whether the port answers only private addresses. A database's does, unless the user has written an address
// before it.
func (p ServicePort) IsPrivateOnly() bool {
	return DatabaseOf(p.PortConfig) != "" && p.Wildcards.IsZero()
}

// IsPrivateOnly is ServicePort.IsPrivateOnly for a port in Docker's form. hostIP is the address of a container's binding.
func IsPrivateOnly(port swarm.PortConfig, hostIP netip.Addr) bool {
	return !hostIP.IsValid() && ServicePortOf(port).IsPrivateOnly()
}

// PublicForm returns a private port as a user writes it to open it to all, in ports or for --publish.
func PublicForm(port swarm.PortConfig) string {
	published := ""
	if port.PublishedPort != 0 {
		published = fmt.Sprint(port.PublishedPort)
	}
	if port.PublishMode == swarm.PortConfigPublishModeHost {
		return fmt.Sprintf("published=%d,target=%d,mode=host,host_ip=0.0.0.0", port.PublishedPort, port.TargetPort)
	}
	return fmt.Sprintf("0.0.0.0:%s:%d", published, port.TargetPort)
}

// DescribePrivatePort tells the user of run or service create that a port is private, and how to open it.
func DescribePrivatePort(port swarm.PortConfig) string {
	return fmt.Sprintf("port %d (%s) answers only private addresses. To open it to all, publish %s",
		cmp.Or(port.PublishedPort, port.TargetPort), DatabaseOf(port), PublicForm(port))
}

package compose

import "slices"

// service is what the test knows of a service in testdata/compose.yaml.
type service struct {
	name          string
	containerName string // if the file sets one
	published     string // the address of its published port; without a host, on all addresses
	hasCheck      bool
	mayStayDown   bool // after a crash, by its restart policy
}

// Two services have a job in the test.
const (
	scheduler = "cron" // listens on no port, and ticks
	peer      = "peer" // asks the other services by name
)

var services = []service{
	{name: "api", published: ":8081", hasCheck: true, mayStayDown: true},
	{name: "cache", containerName: "the-cache", published: "127.0.0.1:8082"},
	{name: scheduler},
	{name: "db", hasCheck: true},
	{name: "web", published: ":8080"},
	{name: "worker", mayStayDown: true},
	{name: peer, published: peerPort},
}

const peerPort = ":8089"

func mayStayDown(name string) bool {
	return slices.ContainsFunc(services, func(s service) bool { return s.name == name && s.mayStayDown })
}

// composeName returns the name that compose gives to a replica such as db-1.
func (s service) composeName(replica string) string {
	if s.containerName != "" {
		return s.containerName
	}
	return "shop-" + replica
}

package labelcheck

import (
	"slices"
	"strings"
)

// This file lists minictl's labels. A test compares it with the source and the manual.

const prefix = "io.minictl."

// Place is where a label can be.
type Place string

// The places. An image's labels go to its containers, and count as theirs.
const (
	Service       Place = "service"
	Container     Place = "container"
	Node          Place = "node"
	Network       Place = "network"
	NetworkOption Place = "network option"
	Volume        Place = "volume"
	Secret        Place = "secret"
	Config        Place = "config"
)

// advice continues the sentence "label KEY belongs".
var advice = map[Place]string{
	Service:       "on a service: set it under deploy.labels, or with service create --label",
	Container:     "on the containers: set it under labels, with service create --container-label, or with run --label",
	Node:          "on a node: set it with minictl node update --label-add",
	Network:       "on a network: set it under the network's labels, or with network create --label",
	NetworkOption: "among a network's options: set it under driver_opts, or with network create --opt",
	Config:        "on a config: set it with config create --label",
}

// rule says where a label has an effect.
type rule struct {
	places []Place
	values []string // nil if the label's reader refuses a wrong value, or if there is none
}

func on(place Place, values ...string) rule { return rule{places: []Place{place}, values: values} }

// rules has the labels that users may set.
var rules = map[string]rule{
	prefix + "assets":                on(Service),
	prefix + "backup.exclude":        on(Service),
	prefix + "group":                 on(Service),
	prefix + "platform":              on(Service),
	prefix + "restart-unhealthy":     on(Service),
	prefix + "routes":                on(Service),
	prefix + "routes-from":           on(Service),
	prefix + "schedule":              on(Service),
	prefix + "schedule.concurrency":  on(Service, "forbid", "queue"),
	prefix + "schedule.missed-fires": on(Service, "skip", "one"),
	prefix + "spread":                on(Service, "true", "false"),
	prefix + "stays-down":            on(Service, "true", "false"),
	prefix + "stop-delay":            on(Service),
	prefix + "stopped":               on(Service, "true", "false"),
	prefix + "switch-routes":         on(Service),
	prefix + "timeout":               on(Service),
	prefix + "volumes":               on(Service, "anywhere"),

	prefix + "cloud-metadata": on(Container),
	prefix + "docker-socket":  on(Container, "minictl", "docker"),
	prefix + "may-complete":   on(Container, "true", "false"),
	prefix + "own-names":      on(Container, "true", "false"),
	prefix + "run-options":    on(Container),
	prefix + "shared-data":    on(Container, "true", "false"),

	prefix + "edge":           on(Node),
	prefix + "public-address": on(Node),
	prefix + "ssh":            on(Node),

	prefix + "one-interface": on(Network),
	prefix + "workers":       on(Network),
	prefix + "port_security": on(NetworkOption),

	prefix + "archive": on(Config),
	prefix + "empty":   {places: []Place{Config, Secret}},
}

// isSetByMinictl reports whether a label is one that minictl sets. Programs copy those from one object to its successor.
func isSetByMinictl(key string) bool {
	name, isOurs := strings.CutPrefix(key, prefix)
	return isOurs && slices.Contains([]string{
		"bind", "bind.create-subpath", "build.sources", "cluster", "container-name", "default-order", "edge-proxy", "evacuated", "exits",
		"hostname", "inherits", "lasting", "oneoff", "release", "temporary",
		"kept.crashed", "kept.path", "kept.service", "kept.size",
		"deploy", "deploy.filling", "deploy.pre-start-of",
		"deploy.files", "deploy.files.access", "deploy.files.original", "deploy.files.restore", "deploy.files.unowned",
	}, name)
}

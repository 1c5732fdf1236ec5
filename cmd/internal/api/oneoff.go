package api

import (
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// OneOff asks for a container of compose run. The container is configured like a service's replicas, but is not a replica.
type OneOff struct {
	Stack   string
	Service string // the service's full name
	// Files describes a service that the cluster does not have.
	Files *OneOffFiles `json:",omitempty"`

	Name string `json:",omitempty"`
	// Here is set if Binds has paths of the host that is asked.
	Here bool `json:",omitempty"`

	// Entrypoint replaces the service's and the image's, with their commands, unless it is nil.
	Entrypoint []string
	Command    []string          `json:",omitempty"`
	Env        []string          `json:",omitempty"`
	Labels     map[string]string `json:",omitempty"`
	User       string            `json:",omitempty"`
	WorkingDir string            `json:",omitempty"`
	CapAdd     []string          `json:",omitempty"`
	CapDrop    []string          `json:",omitempty"`
	Binds      []string          `json:",omitempty"` // as for docker run -v

	// Ports are published on the container's host. ServicePorts publishes the service's ports there.
	Ports        network.PortMap `json:",omitempty"`
	ServicePorts bool            `json:",omitempty"`

	TTY, Stdin, Detach, Remove bool
	ConsoleSize                [2]uint
}

// OneOffFiles is a service as a project's files have it.
type OneOffFiles struct {
	Spec swarm.ServiceSpec // as in a ReleaseService
	// Secrets and Configs are defined by the project's files. The cluster does not store them.
	Secrets []swarm.SecretSpec `json:",omitempty"`
	Configs []swarm.ConfigSpec `json:",omitempty"`
}

// OneOffCreated says where a OneOff is.
type OneOffCreated struct {
	Node, Host string   // ID and name
	Container  string   // ID
	Warnings   []string `json:",omitempty"`
}

package api

import "github.com/opencontainers/go-digest"

// OutdatedRequest is the request of POST /cluster/images/outdated.
type OutdatedRequest struct {
	Stacks []string `json:",omitempty"` // empty for all
	// Logins has the client's credentials as in X-Registry-Auth, by the registry's domain. They are tried after the stored ones.
	Logins map[string]string `json:",omitempty"`
}

// OutdatedImage is a service's image, or a base of its build, whose tag has moved in its registry or could not be checked.
type OutdatedImage struct {
	Stack   string
	Service string
	Tag     string
	IsBase  bool          `json:",omitempty"`
	Running digest.Digest `json:",omitempty"`
	// Either Available or Error is set.
	Available digest.Digest `json:",omitempty"`
	Error     string        `json:",omitempty"`
	// HasReleases is set if minictl deploy has made the stack, and not stack deploy.
	HasReleases bool `json:",omitempty"`
}

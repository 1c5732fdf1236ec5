package api

// DeployLimits hold a deploy back, as the flags of compose up with the same names do.
type DeployLimits struct {
	// NoStart leaves each service stopped that the deploy would start, or give new containers.
	NoStart bool `json:",omitempty"`
	// NoRecreate keeps the specs of the services that exist, except for their numbers of replicas.
	NoRecreate bool `json:",omitempty"`
}

package stack

// A rollout is the work of the cluster's leader to apply a deploy. If the rollout fails, a rollback restores the services.

// sealRegistryAuth encrypts the registry credentials of a deploy, so that they can be stored with the rollout's plan.
// Both maps are keyed by service name.
func (dp deployPlanner) sealRegistryAuth(auth map[string]string) (map[string][]byte, error) {
	sealed := map[string][]byte{}
	for service, plaintext := range auth {
		ciphertext, err := dp.Services.Sealer.Seal([]byte(plaintext))
		if err != nil {
			return nil, dp.Services.Cluster.Explain("seal the registry credentials of service "+service, err)
		}
		sealed[service] = ciphertext
	}
	return sealed, nil
}

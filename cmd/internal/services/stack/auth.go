package stack

// sealRegistryAuth encrypts the registry credentials of a deploy, so that they can be stored with the rollout's plan.
// Both maps are keyed by service name.
func (s *Stacks) sealRegistryAuth(auth map[string]string) (map[string][]byte, error) {
	sealed := map[string][]byte{}
	for service, plaintext := range auth {
		ciphertext, err := s.Services.Sealer.Seal([]byte(plaintext))
		if err != nil {
			return nil, s.Services.Cluster.Explain("seal the registry credentials of service "+service, err)
		}
		sealed[service] = ciphertext
	}
	return sealed, nil
}

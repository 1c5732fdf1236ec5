package stack

// sealRegistryAuth encrypts the registry credentials of a deploy, so that they can be stored with the rollout's plan.
// Both maps are keyed by service name.
func (s *Stacks) sealRegistryAuth(auth map[string]string) (map[string][]byte, error) {
	sealed := map[string][]byte{}
	// Services that share a token get the same bytes, which the plan's compression stores once.
	ciphertexts := map[string][]byte{}
	for service, plaintext := range auth {
		if ciphertexts[plaintext] == nil {
			ciphertext, err := s.Services.Sealer.Seal([]byte(plaintext))
			if err != nil {
				return nil, s.Services.Cluster.Explain("seal the registry credentials of service "+service, err)
			}
			ciphertexts[plaintext] = ciphertext
		}
		sealed[service] = ciphertexts[plaintext]
	}
	return sealed, nil
}

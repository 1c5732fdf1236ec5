package certs

import (
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// secretsByName holds the current version of each secret.
type secretsByName map[string]*object.Secret

// open returns a secret's content.
func (s secretsByName) open(sealer Sealer, name string) ([]byte, error) {
	secret := s[name]
	if secret == nil {
		return nil, fmt.Errorf("secret %s does not exist: run `minictl secret create %[1]s FILE`", name)
	}
	content, err := sealer.Open(secret.Sealed)
	if err != nil {
		return nil, invalidSecretError(secret, err)
	}
	return content, nil
}

// version returns a text that changes with a secret's content.
func (s secretsByName) version(name string) string {
	if secret := s[name]; secret != nil {
		return secret.ID
	}
	return name
}

// Check reports why the files, the contents of a route's secrets, hold no usable certificate and key for the domain
// name. It returns nil if they do.
func Check(name string, files ...[]byte) error {
	var b bundle
	for _, file := range files {
		if err := b.add(file); err != nil {
			return err
		}
	}

	_, _, err := b.unexpiredChainFor(name, time.Now())
	return err
}

// loadFromSecrets copies the user's own certificate and key from the secrets that spec names into rec, the domain
// name's record. After an error, rec keeps its previous certificate.
func (r *reconciler) loadFromSecrets(rec *record, spec certSpec, secrets secretsByName, now time.Time) error {
	b, err := r.readSecrets(spec, secrets)
	if err != nil {
		return err
	}

	chain, key, err := b.unexpiredChainFor(rec.Name, now)
	if err != nil {
		if spec.keySecret != "" {
			err = fmt.Errorf("with the key in %s, %w", spec.keySecret, err)
		}
		return invalidSecretError(secrets[spec.certSecret], err)
	}

	// Do not replace a working certificate with one that is not valid yet.
	validFrom := chain[0].NotBefore
	hasUnexpiredCertificate := rec.leaf != nil && now.Before(rec.leaf.NotAfter)
	if now.Before(validFrom) && hasUnexpiredCertificate {
		return fmt.Errorf("the certificate in secret %s is valid only from %s, and is used from then on",
			spec.certSecret, validFrom.Format(time.RFC3339))
	}

	sealedKey, err := sealKey(r.Sealer, key)
	if err != nil {
		return err
	}
	rec.setCertificate(spec, sealedKey, chain...)
	return nil
}

// readSecrets decrypts the one or two secrets that spec names, and parses the certificates and keys in them.
func (r *reconciler) readSecrets(spec certSpec, secrets secretsByName) (*bundle, error) {
	b := &bundle{}
	secretNames := api.Route{Cert: spec.certSecret, Key: spec.keySecret}.Secrets()
	for _, name := range secretNames {
		file, err := secrets.open(r.Sealer, name)
		if err != nil {
			return nil, err
		}
		if err := b.add(file); err != nil {
			return nil, invalidSecretError(secrets[name], err)
		}
	}
	return b, nil
}

// invalidSecretError adds to err the secret's name, and the command that replaces the secret.
func invalidSecretError(secret *object.Secret, err error) error {
	if api.IsDeployedFile(secret.Spec.Labels) {
		return fmt.Errorf("secret %s: %w; change its file, and run `minictl deploy`", secret.Spec.Name, err)
	}
	return fmt.Errorf("secret %s: %w; `minictl secret update %[1]s FILE` replaces it", secret.Spec.Name, err)
}

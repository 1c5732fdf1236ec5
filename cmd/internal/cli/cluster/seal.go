package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
)

// scryptWork is log2 of the scrypt cost (age-encryption.org/v1). Each guess takes a second and 256 MB.
const scryptWork = 18

// seal returns a writer that encrypts to w with a passphrase. The caller must close it. The format is age's, so that
// `age -d` can open a backup without minictl.
func seal(w io.Writer, passphrase string, work int) (io.WriteCloser, error) {
	r, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, err
	}
	r.SetWorkFactor(work)
	return age.Encrypt(w, r)
}

// SealAtRandom encrypts a backup as cluster backup does, with a passphrase that it makes up. Nobody can guess that, so a guess may be cheap.
func SealAtRandom(to io.Writer, backup io.Reader) (passphrase string, err error) {
	passphrase = rand.Text()
	w, err := seal(to, passphrase, 10)
	if err != nil {
		return "", err
	}

	_, err = io.Copy(w, backup)
	return passphrase, errors.Join(err, w.Close())
}

// unseal decrypts the output of seal. It reads everything first, because only the last chunk proves the file complete.
func unseal(r io.Reader, passphrase string) ([]byte, error) {
	id, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, err
	}

	plain, err := age.Decrypt(r, id)
	var none *age.NoIdentityMatchError
	switch {
	case errors.As(err, &none):
		return nil, errors.New("the passphrase is wrong")
	case err != nil:
		return nil, fmt.Errorf("this is not what minictl cluster backup writes, or not all of it: %w", err)
	}

	b, err := io.ReadAll(plain)
	if err != nil {
		return nil, fmt.Errorf("the file is damaged, or cut off: %w", err)
	}
	return b, nil
}

package object

import (
	"encoding/base64"
	"strings"
)

// sealedMark begins a sealed Service.Auth; a plain one is base64, which has no colon. Both forms share one field, so that
// the leader of any release carries them along.
const sealedMark = "sealed:"

// AuthOf returns sealed registry credentials as Service.Auth holds them.
func AuthOf(sealed []byte) string { return sealedMark + base64.StdEncoding.EncodeToString(sealed) }

// SealedAuth is the inverse of AuthOf. ok is false for plain credentials, which earlier releases stored.
func SealedAuth(auth string) (sealed []byte, ok bool) {
	text, ok := strings.CutPrefix(auth, sealedMark)
	sealed, err := base64.StdEncoding.DecodeString(text)
	return sealed, ok && err == nil
}

// OpenAuth returns the X-Registry-Auth value in a Service.Auth of either form.
func OpenAuth(auth string, open func(sealed []byte) ([]byte, error)) (string, error) {
	sealed, ok := SealedAuth(auth)
	if !ok {
		return auth, nil
	}

	plain, err := open(sealed)
	return string(plain), err
}

package object

import (
	"encoding/base64"
	"strings"
)

// sealedMark begins a Service.Auth. The X-Registry-Auth value of a request is base64, which has no colon.
const sealedMark = "sealed:"

// AuthOf returns sealed registry credentials as Service.Auth holds them.
func AuthOf(sealed []byte) string { return sealedMark + base64.StdEncoding.EncodeToString(sealed) }

// SealedAuth is the inverse of AuthOf. ok is false for the plain credentials of a request.
func SealedAuth(auth string) (sealed []byte, ok bool) {
	text, ok := strings.CutPrefix(auth, sealedMark)
	sealed, err := base64.StdEncoding.DecodeString(text)
	return sealed, ok && err == nil
}

// OpenAuth returns the X-Registry-Auth value in a Service.Auth. It returns a request's credentials as they are.
func OpenAuth(auth string, open func(sealed []byte) ([]byte, error)) (string, error) {
	sealed, ok := SealedAuth(auth)
	if !ok {
		return auth, nil
	}

	plain, err := open(sealed)
	return string(plain), err
}

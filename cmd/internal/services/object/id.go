package object

import (
	"crypto/rand"
	"math/big"
	"strings"
)

// idLength is how many digits the IDs of docker's swarm have: 128 bits in base 36.
const idLength = 25

// NewID returns a random ID in swarm's format.
func NewID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails (crypto/rand)
	return formatID(b)
}

func formatID(b [16]byte) string {
	s := new(big.Int).SetBytes(b[:]).Text(36)
	return strings.Repeat("0", idLength-len(s)) + s
}

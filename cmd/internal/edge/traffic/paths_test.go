package traffic

import (
	"fmt"
	"testing"
)

func TestBrokenPathIsNotDisplacedByThoseThatWork(t *testing.T) {
	var p Paths
	p.Worked("POST", "/graphql")
	p.Failed("POST", "/graphql")
	for i := range 10 * pathSlots {
		p.Worked("GET", fmt.Sprint("/images/", i))
	}
	if !p.Failed("POST", "/graphql") {
		t.Error("its failures no longer count")
	}
}

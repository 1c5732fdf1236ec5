package transport

import "testing"

func TestRefusalIsTheMembersSentence(t *testing.T) {
	for said, want := range map[answer]Refusal{
		{Refused: "join it\x1b again: permission denied"}:                           {Reason: "join it again"},
		{Refused: "a clone", Copy: true}:                                            {Reason: "a clone", Copy: true},
		{Refused: "a clone: a copy of another node: permission denied", Copy: true}: {Reason: "a clone", Copy: true},
	} {
		if got := said.refusal(); got != want {
			t.Errorf("%q: %+v", said.Refused, got)
		}
	}
}

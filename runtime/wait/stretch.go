package wait

import "time"

// fewMembers is the size of a cluster beyond which Stretch has an effect.
const fewMembers = 10

// Stretch lengthens the period of a round that asks every member, so that no host is asked more often than in a cluster of ten.
func Stretch(period time.Duration, members int) time.Duration {
	return period * time.Duration(max(members, fewMembers)) / fewMembers
}

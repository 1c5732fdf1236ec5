// Package deploy is minictl deploy and stack rollback. It takes a stack from what runs to what a compose project says, through
// the API alone:
//
//	lock     one deploy of a stack at a time
//	site     finds the stack's home, where its data is
//	image    builds or pulls each service's image, and pins it
//	plan     compares the release that is wanted with the stack that is there; pure, with diff, claims and check
//	apply    carries a plan out in the order of depends_on, guided by rollout, which is pure
//	history  records the releases, for a rollback
//
// The daemon rolls each service's update out by itself. So a deploy that is interrupted leaves whole services, and repeating it
// does the rest.
package deploy

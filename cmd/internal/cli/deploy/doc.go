// Package deploy implements minictl deploy, compose up, stack rollback and stack history. It turns a compose project
// into a release, which is one version of a stack's services with their images pinned to digests, and submits the
// release to the cluster.
//
// deploy.go has the sequence of a deploy. The steps are in these files:
//
//	state.go      loads the cluster's current state
//	site.go       finds the stack's home: the host that has the project's data
//	host.go       finds the host that the project runs on
//	conflicts.go  lists the reasons why the cluster cannot run the project
//	target.go     says what is deployed where, and has hazards confirmed, such as those of git.go and namesake.go
//	moved.go      finds the stacks whose folder is gone, so that the daemon recognises a renamed one
//	claim.go      locks the stack against other deploys, before the first change
//	image.go      pins each service's image, which build.go builds or pull.go pulls
//	requested.go  keeps the stack's images, unless others were requested for it
//	upload.go     sends the changes of large read-only paths, as images
//	projectfiles.go  sends the edits of relative mounts that are volumes
//	restarts.go   restarts the services whose mounted files have changed on their host
//	unapplied.go  refuses, or warns of, the differences from the compose files that the deploy would leave
//	source.go     adds the project's files to the release, for stack files
//	resources.go  creates networks, volumes, secrets and configs
//	release.go    asks the daemon for a plan, and submits the release
//	watch.go      polls the rollout, which progress.go displays
//
// The daemon plans the release and the cluster's leader rolls it out; see package stack. So whenever the command exits,
// either no service has changed, or the release continues until it succeeds or is rolled back.
package deploy

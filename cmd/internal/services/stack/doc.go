// Package stack is the daemon's half of minictl deploy. It accepts the changes of applications, and stores them as plans for the
// cluster's leader.
//
// # Terms
//
// A stack is an application: the services that share the label api.LabelStack, usually those of one compose project.
// The stack's record in the cluster's store lists its releases and shows the progress of its latest rollout.
//
// A release is one numbered version of a stack: the spec of every service, with pinned images and depends_on. The last
// api.ReleasesKept successful releases are kept, so that a user can roll back to them. Each also holds its compose files (files.go).
//
// A plan is the difference between a release and the services that exist. It has one step for each service: keep,
// create, update, restart, replace or remove.
//
// A rollout is the execution of a plan by the cluster's leader, in the order of depends_on. The rollout only writes
// service specs and watches the result. The orchestrator replaces the replicas, as in any service update. If the rollout
// fails, the leader executes a second plan, which restores the earlier specs.
//
// An operation is a rollout without a release, such as compose stop or down (operation.go). A stack has one rollout at a time
// (records.Turn). While a rollout changes a service, the service does not roll back by itself.
//
// A claim is a lease on a stack that lets one client at a time prepare a release. It expires unless the client renews it.
//
// A stack's home is the host that stands in for compose's single machine. Services that need that machine's files run
// there. The stack's site (api.StackSite) is its home together with the project's folder.
//
// # A deploy, step by step
//
// Package records reads and writes what the store has of a stack.
//
//  1. The client claims the stack (claim.go) and sends a release to any manager (deploy.go).
//  2. The manager reads the cluster (package clusterstate), and has package planning compute the plan.
//  3. The manager refuses the plan if it clashes with other services, or if a service would lose its data (package checks).
//  4. The manager stores the release and the plan in one transaction. From here on, the rollout does not need the client.
//  5. The leader notices the rollout and executes it (package execution). Package removal ends a compose down.
//  6. The leader removes the secrets, configs and networks that no kept release needs.
//
// # What a team shares
//
// Apart from its releases, a stack has stored variables (variables.go), a journal of all changes, and a policy. The policy
// either protects the stack from removals (policy.go), or makes it a preview that expires (preview.go, expire.go). A change that looks
// like an accident needs the stack's name (confirm.go). Changes that bypass a release pass through direct.go.
// A change that takes something of another stack's needs that stack's name (owners.go, package ownership).
// A change that removes a service from another stack that uses it, or breaks that stack's routes, needs that stack's name (users.go).
// The leader begins the operations for secret update and config update (content.go), which may concern several stacks.
package stack

// Package supervisor starts and stops the goroutines of a member.
//
// A component owns its state, and has a Start method that passes its tasks to the Supervisor. Each
// task runs in its own goroutine, and must return soon after its context is canceled. A task that
// returns is not restarted.
//
// Stop shuts a member down in this order:
//
//  1. The BeforeStop functions run. The member and all tasks still work.
//  2. The tasks' context is canceled, with replica.ErrStopped as the cause.
//  3. The member is closed, which releases the tasks that are blocked in it.
//  4. Stop waits for all tasks.
//  5. The AfterStop functions run.
package supervisor

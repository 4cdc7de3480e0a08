// The planted bugs that let a saga's work outlive its compensation, lose its message, or keep it from ending.
// See planted-bugs.ts.

import { bug, inWholeStack } from './bug.ts'

const together = 'js/client/jobs/workflow/together.ts'
const overlaps = 'js/client/jobs/workflow/overlaps.ts'
const togetherTests = 'test/real/slow/client/jobs/workflow/together.test.ts'
const overlapTests = 'test/real/slow/client/jobs/workflow/overlaps.test.ts'

export const sagaBugs = inWholeStack(
  ['sagas'],
  [
    bug(
      'saga: together ends at the first error',
      together,
      'await Promise.allSettled(branches.map(runBranch))',
      'await Promise.all(branches.map(runBranch)).then((values) => Promise.allSettled(values))',
    ),
    {
      ...bug(
        'saga: catch follows an error that is not saved',
        together,
        'if (mayNotRepeat(run, branch, error))',
        'if (false)',
      ),
      directed: `${togetherTests}: a branch that ends with`,
    },
    bug(
      'saga: a caught error pays in two ways',
      'js/client/jobs/workflow/workflow.ts',
      'if (!scope.isOnSavedPath) this.#followUnsavedErrors(scope, branch, name)',
      '',
    ),
    bug(
      'saga: Promise.all ships after the refund',
      overlaps,
      'if (call.follows.size === 0) return false',
      'return false',
    ),
    {
      ...bug(
        'saga: a late branch ships after the refund',
        overlaps,
        'if (failures.some(',
        'if (false && failures.some(',
      ),
      directed: `${overlapTests}: a branch that wakes up while the catch is open holds the job`,
    },
    {
      ...bug('saga: a sibling blocks the retry', together, 'for (const step of undoable) scope.undoable.add(step)', ''),
      directed: `${togetherTests}: one retry runs all failed steps again`,
    },
    bug(
      'saga: retry ships after the refund',
      'js/client/jobs/workflow/workflow.ts',
      'if (scope.undoable.size > 0) scope.undoable.clear()',
      '',
    ),
    {
      ...bug('saga: steps need no session', 'js/client/jobs/workflow/step.ts', '!parts.session.isValid', 'false'),
      directed: 'test/sim/whole/slow/outdated-attempt.test.ts: a job begins no step 10 seconds after it was cancelled',
    },
    bug('saga: children run after onFailure', 'server/store/jobs/shelving.ts', 'addsFailureJob || ', ''),
    bug('saga: held job loses its message', 'server/store/jobs/unseen.ts', 'holds ? details', 'false ? details'),
    bug('saga: used failure is not named', 'server/api/jobs/job-response.ts', '{ isFailureUsed: true }', '{}'),
  ],
)

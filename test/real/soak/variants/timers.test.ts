import '../../../tools/all-variants.ts'
import '../../long/apps/recipes/timers.test.ts'

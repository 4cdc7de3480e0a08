import '../../../tools/all-variants.ts'
import '../../slow/apps/stacks/stacks.test.ts'

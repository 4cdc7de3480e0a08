import '../../../tools/all-variants.ts'
import '../../long/quiet/routing.test.ts'

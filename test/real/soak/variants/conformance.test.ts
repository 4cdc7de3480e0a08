import '../../../tools/all-variants.ts'
import '../../long/apps/conformance.test.ts'

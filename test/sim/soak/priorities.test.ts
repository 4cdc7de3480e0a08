import '../../tools/all-variants.ts'
import '../slow/priorities.test.ts'

import '../../tools/all-variants.ts'
import '../long/histories.test.ts'
